package driverkit

import "sync"

// Seen is a set of strings that is cleared when it reaches ten thousand entries. The zero Seen is empty.
type Seen struct {
	mu  sync.Mutex
	all map[string]bool
}

// First adds text, and reports whether it is new.
func (s *Seen) First(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil || len(s.all) >= 10_000 {
		s.all = map[string]bool{}
	}
	first := !s.all[text]
	s.all[text] = true
	return first
}
