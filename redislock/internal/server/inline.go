package server

import "time"

// mayCallInline reports whether a call of the library that has this deadline may run in its caller's goroutine. That is
// the shortcut InlineCalls, which saves two goroutine switches. Such a call may not notice a cancellation or Close, so
// its deadline must be near.
func (s *Server) mayCallInline(deadline time.Time) bool {
	return s.Uses(InlineCalls) && s.client.HonorsDeadline() && time.Until(deadline) <= 2*firstTimeout
}
