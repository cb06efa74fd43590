package server

import (
	"runtime"
	"slices"
	"sync/atomic"
)

// After maxMisses yields in a row that no request has joined, only one request in yieldEvery yields. On a busy processor
// a yield can take milliseconds.
const maxMisses, yieldEvery = 4, 64

// gatherer is the shortcut Gathering. While the Server has other callers, a request that could be sent at once first
// yields the processor. The requests of the goroutines that run meanwhile join its batch. None waits for a response or
// for a timer.
//
// It is part of merger, whose mutex guards all fields but callers.
type gatherer struct {
	callers   atomic.Int32 // in Server.merge, with those that have their response and have not run since
	gathering []*batch     // each counts as in flight, and its first request is yielding
	misses    int          // yields in a row that no request has joined
	skipped   int          // requests that have not yielded since the last one that did
}

// worthYieldingLocked reports whether a request that could be sent now should wait for others that are ready.
func (g *gatherer) worthYieldingLocked() bool {
	if g.callers.Load() < 2 {
		return false
	}
	if g.misses >= maxMisses && g.skipped < yieldEvery-1 {
		g.skipped++
		return false
	}
	g.skipped = 0
	return true
}

// gather yields, and then closes b to further requests. It reports whether any has joined b and still waits.
func (m *merger) gather(b *batch) (joined bool) {
	runtime.Gosched()
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.Index(m.gathering, b)
	m.gathering = slices.Delete(m.gathering, i, i+1)
	b.sealLocked()
	if len(b.members) == 1 {
		m.misses++
		return false
	}
	m.misses = 0
	return true
}
