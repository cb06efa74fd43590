package spec

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

var uuid = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`)

// ledger records the calls to the backend. Whatever contradicts the contract of a driver is noted in bad.
type ledger struct {
	direct *memlock.Driver // reads the backend without faults
	start  time.Time

	mu      sync.Mutex
	places  map[string]*place    // by ID: all that were ever entered
	granted map[string]bool      // by ID
	undone  map[string]time.Time // a Release or a Leave was sent for them; when
	grants  map[string]int       // by name: how many there were
	bad     []string
	trace   []string
}

func newLedger(store *memlock.Driver) *ledger {
	return &ledger{direct: store.Share(), start: time.Now(), places: map[string]*place{}, granted: map[string]bool{},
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

func (l *ledger) entered(r driver.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.places[r.ID] != nil {
		l.complain("hold id %s is requested twice", r.ID)
	}
	l.places[r.ID] = &place{ordered: r.Kind == driver.Fair || r.Kind == driver.Leader}
}

// recordGrant is a testkit.Fault next to the backend, so it also sees the grants whose response is lost.
func (l *ledger) recordGrant(ctx context.Context, c testkit.Call) error {
	err := c.Send(ctx)
	if err != nil || c.Method != "Try" {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.granted[c.Request.ID] = true
	l.grants[c.Request.Name]++
	l.log("the backend grants %s token %d span %d", c.Request.ID, c.Grant.Token, c.Grant.Span)
	return nil
}

// stealing marks the context of a Steal, so that the ledger can tell it from a holder's own release.
type stealing struct{}

// checkCallsOf returns a testkit.Fault next to a client, which checks each call against the responses that it has had.
func (l *ledger) checkCallsOf(process string) testkit.Fault {
	return func(ctx context.Context, c testkit.Call) error {
		h := holdOf(c)
		l.mu.Lock()
		l.log("%s sends %s %s %s %q", process, c.Method, h.ID, h.Kind, h.Name)
		ends := c.Method != "Try" && ctx.Value(stealing{}) == nil
		if ends && l.undone[h.ID].IsZero() {
			l.undone[h.ID] = time.Now()
		}
		p := l.places[c.Request.ID] // nil for a Release
		if p != nil {
			if !p.allows(c.Method) {
				l.complain("%s of %s whose place is %+v", c.Method, h.ID, *p)
			}
			p.busy = true
		}
		l.mu.Unlock()

		err := c.Send(ctx)

		l.mu.Lock()
		defer l.mu.Unlock()
		l.log("%s %s %s: %v", process, c.Method, h.ID, err)
		if p != nil {
			p.end(c.Method, err)
		}
		return err
	}
}

func holdOf(c testkit.Call) driver.Hold {
	if c.Method == "Release" {
		return c.Hold
	}
	return c.Request.Hold
}

func (l *ledger) renewing(process string, hs []driver.Hold) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range hs {
		l.log("%s sends Renew %s", process, h.ID)
		// What happens within one instant of fake time may happen in any order.
		if at := l.undone[h.ID]; !at.IsZero() && at.Before(time.Now()) {
			l.complain("%s renews %s after it was released", process, h.ID)
		}
		if !l.granted[h.ID] {
			l.complain("%s renews %s, which it never got", process, h.ID)
		}
	}
}

// place is what a client knows about one driver.Place.
type place struct {
	ordered bool // of a fair lock or an election
	busy    bool // a call is in flight
	queued  bool // a Try was refused
	granted bool
	inDoubt bool // a Try had an unknown outcome
	left    bool // Leave was called, whatever its result
}

// allows reports whether the contract of a driver allows the client to call Try or Leave now.
func (p *place) allows(method string) bool {
	switch {
	case p.busy:
		return false
	case method == "Leave":
		return !p.granted || p.inDoubt
	case p.granted, p.left:
		return false
	}
	return !p.inDoubt || p.ordered && p.queued // only to keep its position may it repeat a request
}

// end records the result of a call.
func (p *place) end(method string, err error) {
	p.busy = false
	switch {
	case method == "Leave":
		p.left = true
	case err == nil:
		p.granted = true
	case errors.Is(err, driver.ErrHeld):
		p.queued = true
	case !driverkit.IsAny(err, driver.ErrNotDone, driver.ErrMismatch, driver.ErrInvalid, driver.ErrDone):
		p.inDoubt = true
	}
}
