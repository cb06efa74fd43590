package overload

import "github.com/pawl-lock/pawl/driver"

// maxNames is how many locks a Memory has. Beyond that, an arbitrary one is forgotten.
const maxNames = 4096

// Memory keeps what a client knows about overloaded locks while they have no local queue. It is not safe for concurrent
// use.
type Memory[K comparable] map[K]*estimate

// Store keeps the estimate of l, whose queue is deleted.
func (m Memory[K]) Store(key K, l Lock) {
	if l.estimate == nil {
		return
	}
	for other := range m {
		if len(m) < maxNames {
			break
		}
		delete(m, other)
	}
	m[key] = l.estimate
}

// Take removes the estimate of a lock from m, and returns the state for its new queue.
func (m Memory[K]) Take(key K, now driver.Instant) Lock {
	e := m[key]
	delete(m, key)
	if e == nil || now >= e.expires {
		return Lock{}
	}
	return Lock{estimate: e}
}
