package sqllock

import (
	"context"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// freedRows has the names whose rows this driver has recently left free. Cleanup does not delete those yet.
type freedRows struct {
	mu    sync.Mutex
	names map[string]time.Time
}

func (f *freedRows) add(name string) {
	if len(name) > maxPlainKey {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.names == nil {
		f.names = make(map[string]time.Time)
	}
	makeRoom(f.names)
	f.names[name] = time.Now()
}

// remove forgets a name, and reports whether it was freed recently.
func (f *freedRows) remove(name string) (recent bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	at, ok := f.names[name]
	delete(f.names, name)
	return ok && time.Since(at) < retention/2
}

// allowReacquire marks the Try of a mutex for [step.reacquire], if this driver has just freed its row and has not seen
// it in use since.
func (d *Driver) allowReacquire(r *request, want *driver.Request, span int) {
	if !d.uses(reacquisition) || !r.mayUseFastPath || want.Kind != driver.Exclusive {
		return
	}
	recent := d.freed.remove(r.name)
	if recent && d.cache.peek(r.name) == nil {
		r.holdID = want.ID
		r.mergeKey = mergeKey{mergedAcquire, want.TTL, span, want.Limit, want.Permits, want.Who}
	}
}

// reacquisitions is the arguments of the statement that grants free rows. Their holds differ only in the ID.
type reacquisitions struct {
	acquisition // of the first
	keys        [][]byte
	heads       []string // of the column state, up to the token
}

// args returns the arguments that follow the keys and the heads.
func (a reacquisitions) args() []any {
	h := a.Holds[0]
	_, middle, tail := a.cutState()
	return []any{a.rev, int64(a.Kind), int64(a.Limit), h.Top - h.Token, h.Until - h.Since, a.deadline, middle, tail}
}

// reacquire is a shortcut: the fast path for names that have a row. It inserts nothing, so its statement never waits
// for a locked row, and can serve several names.
//
// The conditions for a grant are those of [step.tryFastAcquire], and so is the [barrier]. It does not matter who has used
// a name in between. One that is not free, or has no row any more, has a conflict, and the plain path follows.
func (s *step) reacquire(ctx context.Context) {
	first, ok := s.acquisition(s.requests[0])
	if !ok {
		return
	}
	n := len(s.requests)
	a := reacquisitions{first, make([][]byte, n), make([]string, n)}
	for i, r := range s.requests {
		a.keys[i] = keyOf(r.name)
		a.heads[i] = string(encodeHead(driver.Exclusive, r.holdID))
	}
	response := s.c.dialect.reacquire(ctx, s.c, a)
	s.returned = response.current
	for i, r := range s.requests {
		r.result = response.resultOf(i)
		s.afterFastPath(r, first, response.now)
	}
}
