package redlock

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// listener hears from the members that a name may have changed, for one place that waits.
type listener struct {
	d    *Driver
	name string
	tell func() // does not block
	ctx  context.Context
	stop context.CancelFunc
	live atomic.Int32 // members that report changes

	mu    sync.Mutex
	timer *time.Timer    // will tell of a change; nil: there is none
	looks driver.Instant // the place looks by itself then: no change is told before
}

// listen returns when a majority of the members reports changes, all were tried, limit is over, or ctx ends.
func (d *Driver) listen(ctx context.Context, name string, tell func(), limit time.Duration) *listener {
	l := &listener{d: d, name: name, tell: tell}
	l.ctx, l.stop = context.WithCancel(d.life)
	tried := make(chan answer[error], len(d.members))
	for _, m := range d.members {
		if m.watch == nil {
			tried <- answer[error]{m, errors.ErrUnsupported}
			continue
		}
		d.tasks.Go(func() { l.hear(m, tried) })
	}
	ctx, stop := context.WithTimeout(ctx, limit)
	defer stop()
	gather(ctx, d, tried, false, func(*member, error) bool { return !l.deaf() })
	return l
}

// deaf reports whether changes may pass unheard: those of a hold that only the other members have.
func (l *listener) deaf() bool { return int(l.live.Load()) < l.d.majority }

// hear keeps a watch at one member for as long as the listener lives, and says whether the first one came about.
func (l *listener) hear(m *member, tried chan<- answer[error]) {
	const least = 50 * time.Millisecond
	for pause, first := least, true; l.ctx.Err() == nil; first = false {
		ticks, err := m.watch.Watch(l.ctx, l.name)
		if err == nil {
			l.live.Add(1)
			pause = least
		}
		if first {
			tried <- answer[error]{m, err}
		} else if err == nil {
			l.changed() // who knows what happened meanwhile
		}
		if err == nil {
			for range ticks {
				l.changed()
			}
			l.live.Add(-1)
		}
		task.Sleep(l.ctx, pause/2+rand.N(pause/2))
		pause = min(2*pause, 2*time.Second)
	}
}

// changed passes a change on, a random moment later: the members report one release one after the other, and the
// waiting places of all processes must not try at the same instant, since they would divide the votes.
func (l *listener) changed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer == nil {
		l.timer = time.AfterFunc(time.Millisecond+rand.N(time.Millisecond), l.pass)
	}
}

func (l *listener) pass() {
	l.mu.Lock()
	if left := l.looks.Until(); left > 0 {
		l.timer.Reset(left + rand.N(time.Millisecond))
		l.mu.Unlock()
		return
	}
	l.timer = nil
	l.mu.Unlock()
	if l.ctx.Err() == nil {
		l.tell()
	}
}

// lookIn says when the place looks by itself. Until then changes are those of contenders in one another's way.
func (l *listener) lookIn(t time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.looks = driver.Now().Add(t)
}
