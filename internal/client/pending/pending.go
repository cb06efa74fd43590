// Package pending tracks the releases that a client sends in the background, for pawl.Options.AsyncUnlock.
package pending

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pawl-lock/pawl/driver"
)

// Max is how many releases of one client can be pending. Each has a goroutine.
const Max = 1024

// Releases is a set of releases in flight. The zero value is empty, and it is safe for concurrent use.
type Releases struct {
	count atomic.Int32 // changed under mu; lets a client without pending releases skip the mutex

	mu     sync.Mutex
	byName map[string][]*Release
}

// Release is one release in flight.
type Release struct {
	Name  string
	Kind  driver.Kind
	Limit int           // of a semaphore
	Done  chan struct{} // closed by Releases.End
}

// Begin adds a release. It returns nil if Max are pending.
func (p *Releases) Begin(name string, kind driver.Kind, limit int) *Release {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count.Load() == Max {
		return nil
	}

	if p.byName == nil {
		p.byName = map[string][]*Release{}
	}
	r := &Release{name, kind, limit, make(chan struct{})}
	p.byName[name] = append(p.byName[name], r)
	p.count.Add(1)
	return r
}

// End removes a release, whether or not it has succeeded.
func (p *Releases) End(r *Release) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.byName[r.Name] = slices.DeleteFunc(p.byName[r.Name], func(o *Release) bool { return o == r })
	if len(p.byName[r.Name]) == 0 {
		delete(p.byName, r.Name)
	}
	p.count.Add(-1)
	close(r.Done)
}

// Of returns the releases of a name that are pending now.
func (p *Releases) Of(name string) []*Release {
	if p.count.Load() == 0 {
		return nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.byName[name])
}
