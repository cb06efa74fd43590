package server

import "time"

// workerIdleTimeout is how long a worker waits for another call.
const workerIdleTimeout = time.Second

// job is a call of the library, or a batch of requests.
type job interface{ run() }

// run runs j in another goroutine. With the shortcut Workers that goroutine is reused, since a new one has to grow its
// stack for the client library.
func (s *Server) run(j job) {
	if !s.Uses(Workers) {
		s.calls.Go(j.run)
		return
	}
	select {
	case s.idle <- j:
	default:
		s.calls.Go(func() { s.work(j) })
	}
}

// work runs j, and then further calls until none has come for workerIdleTimeout.
func (s *Server) work(j job) {
	timer := time.NewTimer(workerIdleTimeout)
	for {
		j.run()
		timer.Reset(workerIdleTimeout)
		select {
		case j = <-s.idle:
		case <-timer.C:
			return
		case <-s.Life.Done():
			return
		}
	}
}
