package main

import (
	"os"
	"reflect"
	"testing"
)

func TestChartGroups(t *testing.T) {
	page := "## Before\n| etcd | pawl | 1 % |\n" + chartHeading + `
| backend | client | use | p99 wait |
|---|---|---|---|
| Redis | pawl | **84 %** | 50 |
|  | pawl/go-redis | 83 % | 50 |
|  | redsync | 43 % | 284 |
| S3 | pawl | 21 % | 332 |

## After
| etcd | pawl | 2 % |
`
	want := []barGroup{{"Redis", []bar{{"pawl", 84}, {"redsync", 43}}}, {"S3", []bar{{"pawl", 21}}}}
	if got := chartGroups(page); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestChartShowsThePage(t *testing.T) {
	page, err := os.ReadFile("../../docs/benchmarks.md")
	if err != nil {
		t.Fatal(err)
	}
	chart, err := os.ReadFile("../../docs/" + chartFile)
	if err != nil {
		t.Fatal(err)
	}
	if want := drawChart(chartGroups(string(page))); string(chart) != want {
		t.Errorf("docs/%s does not show the figures of the page; it should be:\n%s", chartFile, want)
	}
}
