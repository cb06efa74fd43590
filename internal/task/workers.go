package task

import "time"

// Workers runs functions in goroutines that it reuses. That saves processor time where a new goroutine would have to
// grow its stack, as for a call of a client library. It is safe for concurrent use.
type Workers struct {
	group       *Group
	idleTimeout time.Duration
	stop        <-chan struct{}
	idle        chan func() // to the goroutines that wait for a function
}

// NewWorkers returns Workers whose goroutines count in g. A goroutine that has nothing to run ends after idleTimeout,
// or when stop is closed.
func NewWorkers(g *Group, idleTimeout time.Duration, stop <-chan struct{}) *Workers {
	return &Workers{group: g, idleTimeout: idleTimeout, stop: stop, idle: make(chan func())}
}

// Go runs f in an idle goroutine, or else in a new one. It does not block, and runs f even after stop was closed.
func (w *Workers) Go(f func()) {
	select {
	case w.idle <- f:
	default:
		w.group.Go(func() { w.work(f) })
	}
}

// work runs f, and then the functions that Go passes to it.
func (w *Workers) work(f func()) {
	timer := time.NewTimer(w.idleTimeout)
	defer timer.Stop()
	for {
		f()
		timer.Reset(w.idleTimeout)
		select {
		case f = <-w.idle:
		case <-timer.C:
			return
		case <-w.stop:
			return
		}
	}
}
