package metrics_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
)

// A fault is played under each of the conditions.
type fault struct {
	name  string
	lasts time.Duration // 0 for a single event
	play  func(f *fleet, p process, lasts time.Duration)
	fires []firing // with times from the onset of the fault, in a busy service
	// unwatched is the time before the first scrape. It keeps the test of a long fault fast.
	unwatched time.Duration
}

var faults = []fault{
	{name: "an outage", lasts: 10 * minute,
		play: func(f *fleet, _ process, lasts time.Duration) { f.outage(lasts) },
		fires: []firing{{alert: down, begins: minute, ends: 12 * minute},
			{alert: unavailable, begins: 135 * second, ends: 18 * minute}}},
	{name: "a holder is cut off", lasts: minute,
		play: func(f *fleet, _ process, lasts time.Duration) {
			holder := f.startProcess()
			f.hold(holder.client, "order")
			holder.driver.Break(errRefused)
			f.sleep(lasts)
			holder.driver.Break(nil)
		},
		fires: []firing{{alert: lost, begins: 30 * second, ends: 330 * second},
			{alert: renewalsFail, begins: 30 * second, ends: 330 * second}}},
	{name: "renewals keep failing", lasts: 8 * minute,
		play: func(f *fleet, _ process, lasts time.Duration) {
			holder := f.startProcess()
			f.hold(holder.client, "order")
			for began := time.Now(); time.Since(began) < lasts; f.sleep(18 * second) {
				holder.driver.Break(errRefused)
				f.sleep(min(lasts, 12*second))
				holder.driver.Break(nil)
			}
		},
		fires: []firing{{renewalsFail, 150 * second, 750 * second, minute}}},
	{name: "a write after a force-release",
		play:  func(f *fleet, p process, _ time.Duration) { new(fence.Gate).Claim("row", f.loseLease(p.client)) },
		fires: []firing{{alert: lost, ends: 5 * minute}, {alert: lateWrite, ends: 5 * minute}}},
	{name: "an unconfirmed release",
		play:  func(f *fleet, p process, _ time.Duration) { f.releaseUnconfirmed(p) },
		fires: []firing{{alert: unknown, ends: 5 * minute}}},
	{name: "another limit",
		play:  func(f *fleet, p process, _ time.Duration) { f.useOtherLimit(p.client, "pool") },
		fires: []firing{{alert: notice, ends: 5 * minute}}},
	{name: "a leaked lease", lasts: 10 * minute,
		play:  func(f *fleet, _ process, lasts time.Duration) { f.connect().Mutex("stock").Do(f.ctx, working(lasts)) },
		fires: []firing{{alert: blocked, begins: 2 * minute, ends: 12 * minute}}},
	{name: "a holder hangs", lasts: 7 * minute,
		play: func(f *fleet, p process, lasts time.Duration) {
			f.after(second, func() { p.client.Mutex("order").Do(f.ctx, working(0)) })
			f.connect().Mutex("order").Do(f.ctx, working(lasts))
		},
		fires: []firing{{alert: waiterStuck, begins: 2 * minute, ends: 9 * minute},
			{alert: stuck, begins: 4 * minute, ends: 9 * minute}}},
	{name: "a job fails", lasts: 6 * minute,
		play: func(f *fleet, _ process, lasts time.Duration) {
			began := time.Now()
			f.schedule(f.connect(), 10*second, func(ctx context.Context) error {
				if time.Since(began) < lasts {
					return fail(ctx)
				}
				return nil
			})
		},
		fires: []firing{{alert: failing, begins: minute, ends: 8 * minute}}},
	{name: "no node runs a job", lasts: 14 * minute,
		play: func(f *fleet, p process, lasts time.Duration) {
			f.node(minute, 2*second, succeed)
			f.sleep(lasts)
			f.schedule(p.client, minute, succeed)
		},
		fires: []firing{{alert: overdue, begins: 11 * minute, ends: 16 * minute}}},
	{name: "a job without nodes is paused", lasts: 65 * minute,
		play: func(f *fleet, p process, lasts time.Duration) {
			f.node(minute, 2*second, succeed)
			f.check(p.client.PauseJob(f.ctx, "report", "ann", "upgrade"))
			f.sleep(lasts)
			f.check(p.client.ResumeJob(f.ctx, "report"))
			f.schedule(p.client, minute, succeed)
		},
		fires: []firing{{alert: paused, begins: time.Hour, ends: 65 * minute}}},
	{name: "a daily job hangs", lasts: 363 * minute, unwatched: 364 * minute,
		play:  func(f *fleet, p process, lasts time.Duration) { f.schedule(p.client, 24*time.Hour, working(lasts)) },
		fires: []firing{{alert: runsLong, begins: 6 * time.Hour, ends: 365 * minute}}},
	{name: "a damaged history", lasts: 10 * minute,
		play: func(f *fleet, _ process, lasts time.Duration) {
			f.check(f.backend.PutResult(f.ctx, "@job:report", []byte("?"), lasts))
		},
		fires: []firing{{alert: unread, begins: 5 * minute, ends: 12 * minute}}},
}

const (
	onset = 7*minute - 7*second // A fault of 15 s then shows in two scrapes, at both intervals.

	busyPause  = 5 * second // between two calls of the service
	quietPause = 206 * second
)

var conditions = map[string]func(fault) alertCase{
	"busy":       func(x fault) alertCase { return x.inService(0, busyPause) },
	"first call": func(x fault) alertCase { return x.inService(onset, busyPause) },
	"quiet":      fault.inQuietService,
	"gaps":       fault.acrossGaps,
	"for 5 s":    func(x fault) alertCase { return x.shortened(5*second).inService(0, quietPause) },
	"for 15 s":   func(x fault) alertCase { return x.shortened(15*second).inService(0, busyPause) },
}

// Every alert begins and ends on time, under every condition. No fault of a few seconds raises one.
func TestAlertsOfFaults(t *testing.T) {
	for _, x := range faults {
		for name, condition := range conditions {
			if x.lasts == 0 && strings.HasPrefix(name, "for ") {
				continue // An event cannot be shortened.
			}
			t.Run(x.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				c := condition(x)
				evaluate(t, c, record(t, c))
			})
		}
	}
}

// inService plays x in a service that starts at the given time, and tries the lock "stock" after each pause.
func (x fault) inService(starts, pause time.Duration) alertCase {
	c := alertCase{lasts: 14 * minute, monitoredFrom: x.unwatched}
	c.start = func(f *fleet) {
		f.after(starts, func() {
			p := f.startProcess()
			f.try(p.client.Semaphore("pool", 2)) // The counters of a mode appear with its first call.
			f.after(2*second, func() {
				f.try(p.client.Mutex("stock"))
				f.every(pause, func() { f.try(p.client.Mutex("stock")) })
			})
			f.sleep(onset - starts)
			x.play(f, p, x.lasts)
		})
	}
	for _, want := range x.fires {
		want.begins += onset
		want.ends += onset
		c.fires = append(c.fires, want)
		c.lasts = max(c.lasts, (want.ends + want.leeway + 3*minute).Truncate(minute))
	}
	return c
}

// inQuietService has a call just after the onset. The alerts that need further calls come later.
func (x fault) inQuietService() alertCase {
	c := x.inService(0, quietPause)
	for i := range c.fires {
		switch want := &c.fires[i]; want.alert {
		case unavailable: // from the second failure, until eight minutes after the third
			want.begins = onset + quietPause
			want.ends = onset + 2*quietPause + 8*minute
		case blocked: // from the third refusal, until two minutes after the next call
			want.begins = onset + 2*quietPause
			want.ends = onset + 3*quietPause + 2*minute
		}
	}
	return c
}

// acrossGaps hides the onset in six minutes without scrapes, which may delay the alerts. A second gap, of a minute,
// comes while they fire.
func (x fault) acrossGaps() alertCase {
	const delay = 5 * minute
	later := onset + delay + 2*minute
	isHidden := x.lasts < delay
	if !isHidden { // It is prolonged, so that it outlasts both gaps.
		later = onset + x.lasts + 2*minute
		x.lasts += delay
	}
	x.fires = slices.Clone(x.fires)
	for i := range x.fires {
		want := &x.fires[i]
		if isHidden { // It is reported after the gap, for the usual time.
			want.ends += delay - want.begins
			want.begins = delay
		} else {
			want.begins = max(want.begins, delay+confirmation[want.alert])
			want.ends += delay
		}
	}
	c := x.inService(0, busyPause)
	c.gaps = []span{{onset - minute, onset + delay}, {later, later + minute}}
	return c
}

// confirmation is how long an alert must see its fault in the scrapes.
var confirmation = map[string]time.Duration{down: minute, unavailable: 135 * second, renewalsFail: 150 * second,
	waiterStuck: minute, stuck: 2 * minute, failing: minute, overdue: minute, paused: time.Hour, unread: 5 * minute}

func (x fault) shortened(lasts time.Duration) fault { return fault{lasts: lasts, play: x.play} }

// releaseUnconfirmed releases a lock while the connection is broken.
func (f *fleet) releaseUnconfirmed(p process) {
	l := f.hold(p.client, "order")
	p.driver.Break(errRefused)
	defer p.driver.Break(nil)
	err := l.Unlock()
	if !errors.Is(err, pawl.ErrUnknown) {
		f.t.Errorf("Unlock returned %v", err)
	}
}

// useOtherLimit causes one notice.
func (f *fleet) useOtherLimit(c *pawl.Client, name string) {
	l := take(f.t, f.ctx, f.connect().Semaphore(name, 2))
	defer l.Unlock()
	f.try(c.Semaphore(name, 5))
}
