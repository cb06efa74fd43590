package main

import (
	"strings"
	"testing"
	"time"
)

func TestLongestWaitIncludesCallsThatNeverGotTheLock(t *testing.T) {
	from := time.Now()
	at := func(ms int) time.Time { return from.Add(time.Duration(ms) * time.Millisecond) }
	log := loadLog{from: from, to: at(2000), calls: []lockCall{
		{began: at(-5000), returned: at(-1), served: true}, // in the warm-up
		{began: at(0), returned: at(10), served: true},
		{began: at(100), returned: at(2000)},
	}}
	if got, want := log.contention(), (contention{0.5, 1900 * time.Millisecond}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestNearClientsTakeTurns(t *testing.T) {
	resultOf := func(n time.Duration) nearResult {
		return nearResult{contention{float64(2 * n), 3 * n}, contention{float64(4 * n), 5 * n}}
	}
	measured := []time.Duration{90, 20, 21, 11, 10, 19} // The first is on a cold server.
	var order string
	found, err := interleave([]string{"a", "b"}, 3, func(client string) (nearResult, error) {
		order += client
		return resultOf(measured[len(order)-1]), nil
	})
	if err != nil || order != "abbaab" {
		t.Errorf("the order is %q, want abbaab: %v", order, err)
	}
	if found["a"] != resultOf(11) || found["b"] != resultOf(20) {
		t.Errorf("got %v, want the medians %v and %v", found, resultOf(11), resultOf(20))
	}
}

func TestNearSectionRanksEachColumn(t *testing.T) {
	const ms = time.Millisecond
	r := &report{near: []nearGroup{{&backend{kind: "redis", title: "Redis"}, map[string]nearResult{
		pawlGoRedis: {contention{70, 50 * ms}, contention{90, 900 * ms}},
		"redsync":   {contention{80, 7000 * ms}, contention{60, 800 * ms}},
	}}}}
	section, err := r.render(nearPart)
	want := "| Redis | pawl/go-redis | 70 | **0.05 s** | **90** | 0.90 s |\n" +
		"|  | redsync | **80** | 7.00 s | 60 | **0.80 s** |\n"
	if err != nil || !strings.Contains(section, want) {
		t.Errorf("%v; no rows\n%sin:\n%s", err, want, section)
	}
}
