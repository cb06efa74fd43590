package metrics_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/memlock"
)

// step is the shortest scrape interval. A longer one leaves out samples.
const step = 15 * time.Second

// span is a period, measured from the start of a case.
type span struct{ from, to time.Duration }

func (s span) contains(at time.Duration) bool { return s.from <= at && at <= s.to }

// recording is what the processes of a case have exported.
type recording struct {
	values map[series][]string // one for each step, in promtool's notation
	losses int64               // the leases that were lost meanwhile
}

type series struct {
	metric, labels string
	instance       int
	environment    environment
}

func (s series) String() string {
	return fmt.Sprintf(`%s{%sjob="shop",instance="%d",%s}`, s.metric, s.environment.labels(), s.instance, s.labels)
}

// record runs a case in fake time.
func record(t *testing.T, c alertCase) recording {
	r := recording{values: map[series][]string{}}
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		f := &fleet{t: t, ctx: ctx, backend: memlock.New(), drivers: map[*pawl.Client]*memlock.Driver{}}
		c.start(f)
		time.Sleep(c.monitoredFrom)
		page := admin.New(nil, admin.Store{Name: "main", Client: f.connect()})
		earlierLosses := f.losses.Load()
		for at := c.monitoredFrom; at <= c.lasts; at += step {
			synctest.Wait()
			samples := f.scrape(page)
			if slices.ContainsFunc(c.gaps, func(gap span) bool { return gap.contains(at) }) {
				failScrapes(samples)
			}
			r.add(int((at-c.monitoredFrom)/step), samples)
			time.Sleep(step)
		}
		r.losses = f.losses.Load() - earlierLosses
		stop()
		f.Wait()
		page.Close()
		for client := range f.drivers {
			client.Close()
		}
	})
	return r
}

// scrape returns the value of each of pawl's series, and of up.
func (f *fleet) scrape(page http.Handler) map[series]string {
	f.mu.Lock()
	defer f.mu.Unlock()
	samples := map[series]string{}
	for instance, target := range append([]http.Handler{page}, f.targets...) {
		if target == nil {
			continue
		}
		w := httptest.NewRecorder()
		target.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/metrics", nil))
		if w.Code != http.StatusOK {
			f.t.Errorf("instance %d: %d %s", instance, w.Code, w.Body)
		}
		samples[series{metric: "up", instance: instance}] = "1"
		for line := range strings.Lines(w.Body.String()) {
			if strings.HasPrefix(line, "pawl_") && !strings.Contains(line, "_bucket{") { // No rule uses buckets.
				metric, rest, _ := strings.Cut(strings.TrimSpace(line), "{")
				labels, value, _ := strings.Cut(rest, "} ")
				samples[series{metric: metric, labels: labels, instance: instance}] = value
			}
		}
	}
	return samples
}

// failScrapes leaves what Prometheus stores when no target responds.
func failScrapes(samples map[series]string) {
	for s := range samples {
		if s.metric == "up" {
			samples[s] = "0"
		} else {
			delete(samples, s)
		}
	}
}

// add appends the samples that follow n earlier steps.
func (r recording) add(n int, samples map[series]string) {
	for s := range samples {
		if r.values[s] == nil {
			r.values[s] = slices.Repeat([]string{"_"}, n)
		}
	}
	for s, values := range r.values {
		value, ok := samples[s]
		if !ok {
			value = "stale"
		}
		r.values[s] = append(values, value)
	}
}

// scrapedEvery returns the samples of a series at an interval. Like Prometheus, it spreads the instances over it.
//
// The result has a value for each half step, and dates all samples but the first half a step early. A real scrape never
// coincides with an evaluation. One that did would lie on the edge of a range, and give it an additional sample.
func (r recording) scrapedEvery(interval time.Duration, s series) string {
	steps := int(interval / step)
	values := slices.Clone(r.values[s])
	for n := range values {
		if n%steps != s.instance%steps {
			values[n] = "_"
		}
	}
	return values[0] + " " + strings.Join(values[1:], " _ ")
}
