// Package watch looks at the locks of some stores again and again, and says what is stuck. Whatever no store can tell,
// it learns by watching: how long a lock is usually held, who had it before, whether its holder still renews it.
package watch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/task"
)

// However many look at a Board, a store is asked once a second, for some names that are known. All its names are listed
// for a small part of the time only: every other second if that costs nothing, once a minute if there is much.
const (
	every    = time.Second
	patience = 5 * time.Second // with one look
	most     = 100             // names in one look
	often    = 2 * time.Second
	seldom   = time.Minute
	share    = 100 // a list may cost this part of the time
)

// Board watches some stores until Close.
type Board struct {
	Stores []*Store

	end func()
	wg  sync.WaitGroup

	mu   sync.Mutex
	view *View
}

// New starts to watch. The clients stay the caller's, and must be closed after the Board.
func New(stores ...*Store) *Board {
	ctx, end := context.WithCancel(context.Background())
	b := &Board{Stores: stores, end: end}
	for _, s := range stores {
		s.locks, s.past, s.people = map[string]*Lock{}, map[string][]Past{}, map[string]pawl.Holder{}
		s.wanted, s.broken = map[string]want{}, map[string]string{}
		b.wg.Go(func() { s.lookOn(ctx) })
		b.wg.Go(func() { s.listOn(ctx) })
	}
	return b
}

// Close ends the watching. It waits for looks that are under way.
func (b *Board) Close() {
	b.end()
	b.wg.Wait()
}

// Store is one store that is watched.
type Store struct {
	Name   string
	URL    string // without secrets; "": not known
	Prefix string // only names that begin so
	Client *pawl.Client

	mu     sync.Mutex
	locks  map[string]*Lock
	past   map[string][]Past      // by name, the latest last
	people map[string]pawl.Holder // by client
	wanted map[string]want        // names that somebody looks at
	broken map[string]string      // by whom, for each hold that was broken here
	last   *Past                  // the latest end of any hold
	state  State
}

// want is a name that somebody looks at.
type want struct {
	at    time.Time // when somebody looked last
	known bool      // it was looked at in the store since
}

// State is how a store is.
type State struct {
	Listed bool      // all its names are known
	Good   time.Time // its latest answer; zero: none yet
	Err    error     // since then
}

// lookOn looks at what is known.
func (s *Store) lookOn(ctx context.Context) {
	for {
		began := time.Now()
		s.look(ctx, s.choose(began))
		if !task.Sleep(ctx, max(every-time.Since(began), every/2)) {
			return
		}
	}
}

// choose picks the names for one look: those that somebody looks at or waits for, then those that were not looked at
// for longest.
func (s *Store) choose(now time.Time) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	type candidate struct {
		name  string
		first bool
		seen  time.Time
	}
	var all []candidate
	for name, l := range s.locks {
		_, wanted := s.wanted[name]
		all = append(all, candidate{name, wanted || l.Waiters > 0, l.Seen})
	}
	for name, w := range s.wanted {
		if now.Sub(w.at) > 3*every {
			delete(s.wanted, name)
		} else if s.locks[name] == nil {
			all = append(all, candidate{name, true, time.Time{}})
		}
	}
	if len(all) > most {
		slices.SortFunc(all, func(a, b candidate) int {
			if a.first != b.first {
				return map[bool]int{true: -1, false: 1}[a.first]
			}
			return a.seen.Compare(b.seen)
		})
		all = all[:most]
	}
	names := []string{"pawl"} // whether the store answers is worth knowing, too
	for i, c := range all {
		names = append(names[:i], c.name)
	}
	return names
}

// look asks for some names, at once: a store that can carries such questions together.
func (s *Store) look(ctx context.Context, names []string) {
	ctx, stop := context.WithTimeout(ctx, patience)
	defer stop()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var failed error
	for _, name := range names {
		wg.Go(func() {
			i, err := s.Client.Inspect(ctx, name)
			if err == nil {
				s.saw(i, time.Now())
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if failed == nil { // one is enough, and the others only end with it
				failed = err
				stop()
			}
		})
	}
	wg.Wait()
	s.answered(failed)
}

// listOn lists all names.
func (s *Store) listOn(ctx context.Context) {
	for {
		began := time.Now()
		n, err := s.list(ctx)
		rest := min(max(share*time.Since(began), time.Duration(n)*seldom/5000, often), seldom)
		if err != nil {
			rest = patience
		}
		if !task.Sleep(ctx, rest) {
			return
		}
	}
}

func (s *Store) list(ctx context.Context) (n int, err error) {
	ctx, stop := context.WithTimeout(ctx, seldom)
	defer stop()
	began := time.Now()
	found := map[string]bool{}
	for i, err := range s.Client.List(ctx, s.Prefix) {
		if err != nil {
			s.answered(err)
			return 0, err
		}
		found[i.Name] = true
		s.saw(i, time.Now())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, l := range s.locks {
		if !found[name] && l.Seen.Before(began) {
			s.gone(l, nil, time.Now())
			delete(s.locks, name)
		}
	}
	s.state.Listed = true
	return len(found), nil
}

func (s *Store) answered(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.state.Good = time.Now()
	} else if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no answer within %s", Short(patience))
	} else if cause := errors.Unwrap(err); cause != nil { // without the name that was asked for
		err = cause
	}
	s.state.Err = err
}

// State returns how the store is now.
func (s *Store) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// Want says that somebody looks at these names, so that they are looked at in the store too.
func (s *Store) Want(names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range names {
		if w, again := s.wanted[name]; again || len(s.wanted) < 10*most {
			s.wanted[name] = want{time.Now(), w.known}
		}
	}
}

// Knows reports whether a name that is wanted was looked at: if it is not shown then, it is free.
func (s *Store) Knows(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wanted[name].known
}
