package main

import (
	"os"
	"reflect"
	"testing"
)

func TestChartShowsNoDistantFigureWithoutANearOne(t *testing.T) {
	redis := &backend{kind: "redis", title: "Redis"}
	s3 := &backend{kind: "s3", title: "S3"}
	distant := func(b *backend, client string, use float64) *cell {
		return &cell{backend: b, client: client, scenario: busyFour, found: figures{figureUse: use}}
	}
	r := &report{
		near: []nearGroup{{redis, map[string]nearResult{
			pawlGoRedis: {one: contention{leases: 67}, eight: contention{leases: 78}},
			"redsync":   {one: contention{leases: 73}, eight: contention{leases: 72}},
		}}},
		relayed: []*backend{redis, s3},
		cells: []*cell{distant(redis, "pawl", 84), distant(redis, pawlGoRedis, 83), distant(redis, "redsync", 43),
			distant(s3, "pawl", 21)},
	}
	page, err := r.render(wholePage)
	if err != nil {
		t.Fatal(err)
	}
	want := []chartRow{{"Redis", pawlGoRedis, []int{67, 78, 83}}, {"Redis", "redsync", []int{73, 72, 43}}}
	if got := chartRows(page); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestChartShowsThePage(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/benchmarks.md")
	if err != nil {
		t.Fatal(err)
	}
	chart, err := os.ReadFile("../../docs/reference/" + chartFile)
	if err != nil {
		t.Fatal(err)
	}
	if want := drawChart(chartRows(string(page))); string(chart) != want {
		t.Errorf("docs/reference/%s does not show the figures of the page; it should be:\n%s", chartFile, want)
	}
}
