package spec

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

var uuid = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`)

// ledger records the calls to the backend. Whatever contradicts the contract of a driver is noted in bad.
type ledger struct {
	direct *memlock.Driver // reads the backend without faults
	start  time.Time

	mu      sync.Mutex
	ids     map[string]bool      // holds that were ever requested
	granted map[string]bool      // by ID
	undone  map[string]time.Time // a Release or a Leave was sent for them; when
	grants  map[string]int       // by name: how many there were
	bad     []string
	trace   []string
}

func newLedger(store *memlock.Driver) *ledger {
	return &ledger{direct: store.Share(), start: time.Now(), ids: map[string]bool{}, granted: map[string]bool{},
		undone: map[string]time.Time{}, grants: map[string]int{}}
}

func (l *ledger) logf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.log(format, args...)
}

func (l *ledger) log(format string, args ...any) {
	s := fmt.Sprintf(format, args...)
	if i := strings.IndexByte(s, '-'); i > 0 { // the uuids of holds say nothing
		s = uuid.ReplaceAllStringFunc(s, func(id string) string { return id[:4] })
	}
	l.trace = append(l.trace, fmt.Sprintf("%12v  %s", time.Since(l.start), s))
}

func (l *ledger) badf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.complain(format, args...)
}

func (l *ledger) complain(format string, args ...any) {
	l.log("WRONG: "+format, args...)
	l.bad = append(l.bad, l.trace[len(l.trace)-1])
}

// report is what went wrong and what led to it.
func (l *ledger) report(lines int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.bad) == 0 {
		return ""
	}
	return strings.Join(l.bad, "\n") + "\nhistory:\n" + strings.Join(l.trace[max(0, len(l.trace)-lines):], "\n")
}

func isAny(err error, targets ...error) bool {
	for _, t := range targets {
		if errors.Is(err, t) {
			return true
		}
	}
	return false
}

func (l *ledger) entered(r driver.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ids[r.ID] {
		l.complain("hold id %s is requested twice", r.ID)
	}
	l.ids[r.ID] = true
}

func (l *ledger) grant(w *wire, r driver.Request, g driver.Grant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.granted[r.ID] = true
	l.grants[r.Name]++
	l.log("%s store grants %s %q token %d span %d", w.name, r.ID, r.Name, g.Token, g.Span)
}

// end records a Release or a Leave.
func (l *ledger) end(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.undone[id].IsZero() {
		l.undone[id] = time.Now()
	}
}

func (l *ledger) renewing(w *wire, hs []driver.Hold) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range hs {
		// What happens within one instant of fake time may happen in any order.
		if at := l.undone[h.ID]; !at.IsZero() && at.Before(time.Now()) {
			l.complain("%s renews %s after it was released", w.name, h.ID)
		}
		if !l.granted[h.ID] {
			l.complain("%s renews %s, which it never got", w.name, h.ID)
		}
	}
}
