package server

import (
	"context"
	"time"
)

// sharedLoad is the part of one request in the shortcut SharedLoading.
type sharedLoad struct {
	waited bool   // it has waited for another request to load the script
	done   func() // lets the requests go on that wait for this one; nil: none can
}

// awaitSharedLoad follows NOSCRIPT. It reports whether it has waited for another request to send the script's text, so
// that the hash is worth another attempt. Otherwise the caller sends the text itself, and then calls l.finish.
func (s *Server) awaitSharedLoad(ctx context.Context, script *Script, l *sharedLoad) (loaded bool) {
	if !s.Uses(SharedLoading) {
		return false
	}
	if l.waited { // The text went to another node of a cluster.
		return false
	}
	done := make(chan struct{})
	other, busy := s.loading.LoadOrStore(script, done)
	if !busy {
		l.done = func() {
			s.loading.Delete(script)
			close(done)
		}
		return false
	}
	l.waited = true
	select {
	case <-other.(chan struct{}):
	case <-ctx.Done():
	case <-time.After(firstTimeout):
	}
	return true
}

// finish lets the requests go on that wait for this one to load its script.
func (l *sharedLoad) finish() {
	if l.done != nil {
		l.done()
		l.done = nil
	}
}
