package state

import (
	"fmt"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Bounds that keep sums of tokens far from the end of an int64. Tokens are microseconds since 1970, or a
// little more.
const (
	LargestToken = 1 << 61
	WidestSpan   = 1 << 40
)

// Millis rounds d up to whole milliseconds.
func Millis(d time.Duration) time.Duration {
	return (d + time.Millisecond - 1).Truncate(time.Millisecond)
}

// Try gives the name to the request, or says why not: [*driver.HeldError], [*driver.MismatchError],
// [*driver.DoneError], [driver.ErrInvalid] or [ErrAsk]. A request that is held up and waits is in line then, where the
// name is kept for it for its grace once it is called.
func (r *Record) Try(s Step, want driver.Request, span int, grace time.Duration) (Hold, error) {
	if span < 1 || int64(span) > WidestSpan {
		return Hold{}, fmt.Errorf("%w: a grant of %d tokens", driver.ErrInvalid, span)
	}
	r.Purge(s.Now)
	r.Lapse(s.Now)
	if h := r.Find(driver.Hold{ID: want.ID}); h != nil { // asked twice: still one hold
		h.Until, r.Changed = max(h.Until, s.After(Millis(want.TTL))), true
		return *h, nil
	}
	if err := r.clear(s, want); err != nil {
		return Hold{}, err
	}
	if r.Free() {
		r.Kind, r.Limit = want.Kind.Family(), want.Limit
	}
	switch {
	case r.Kind.Family() != want.Kind.Family():
		return Hold{}, &driver.MismatchError{Have: r.Kind, Want: want.Kind}
	case want.Kind == driver.Permits && want.Permits > r.Limit:
		r.quit(r.InLine(want.ID))
		r.Settle(s.Now)
		return Hold{}, &driver.MismatchError{Have: r.Kind, Want: want.Kind, HaveLimit: r.Limit,
			WantPermits: want.Permits}
	}
	if h := r.done(); h != nil {
		r.quit(r.InLine(want.ID))
		return Hold{}, &driver.DoneError{Value: h.Value, Remaining: s.Left(h.Until)}
	}
	if !r.mayEnter(want.ID, want.Kind, want.Permits, s.Now) {
		return Hold{}, r.refuse(s, want, grace)
	}
	return r.grant(s, want, span)
}

// clear takes the dead out of a request's way. Who lives is asked only if somebody is in the way.
func (r *Record) clear(s Step, want driver.Request) error {
	other := r.Kind.Family() != want.Kind.Family()
	if r.Free() || !other && r.mayEnter(want.ID, want.Kind, want.Permits, s.Now) {
		return nil
	}
	if s.Linked {
		r.BuryHolds(s.Lives)
	}
	onlyLine := len(r.Holds) == 0 || !other && r.room(s.Now).fits(r, want.Kind, want.Permits)
	if len(r.Line) == 0 || !onlyLine {
		return nil
	}
	if s.Lives == nil {
		return ErrAsk
	}
	r.Bury(s.Lives)
	return nil
}

func (r *Record) grant(s Step, want driver.Request, span int) (Hold, error) {
	token := max(r.Last+1, s.Floor+1, s.Wall)
	if token > LargestToken {
		return Hold{}, fmt.Errorf("the tokens of %q are used up: somebody raised them: %w", want.Name,
			driver.ErrInvalid)
	}
	h := Request(want, s.hearer())
	h.Token, h.Top, h.Until, h.Since = token, token+int64(max(span, 1))-1, s.After(Millis(want.TTL)), s.Wall
	r.Last, r.Changed = h.Top, true
	r.Holds = append(r.Holds, h)
	r.quit(r.InLine(want.ID))
	r.Settle(s.Now)
	return h, nil
}

// Request returns the hold that a request asks for, without its numbers.
func Request(want driver.Request, process string) Hold {
	h := Hold{Kind: want.Kind, ID: want.ID, Permits: max(want.Permits, 1), Holder: readable(want.Who), Process: process}
	if want.Kind == driver.Leader {
		h.Value = want.Value
	}
	return h
}

// hearer returns who is told what becomes of a hold.
func (s Step) hearer() string {
	if s.Deaf {
		return ""
	}
	return s.Process
}

// refuse puts a request in line if it will wait, and says by whom it was kept out.
func (r *Record) refuse(s Step, want driver.Request, grace time.Duration) error {
	held := &driver.HeldError{}
	if !r.room(s.Now).fits(r, want.Kind, want.Permits) {
		// A writer needs every reader to be gone, everybody else the first that goes.
		var by *Hold
		for i := range r.Holds {
			if h := &r.Holds[i]; by == nil || (h.Until < by.Until) != (want.Kind == driver.Write) {
				by = h
			}
		}
		held.By = by.Shown(s.Moment, want.Name)
		held.Remaining = held.By.Remaining
	}
	at, inLine := r.InLine(want.ID), true
	if at < 0 {
		at, inLine = len(r.Line), false
	}
	for s.Linked && want.Wait && at > 0 && !s.Lives(r.Line[at-1].Process) { // it will watch the one before it
		at--
		r.quit(at)
	}
	if !inLine && want.Wait {
		r.Line = append(r.Line, Waiter{
			ID: want.ID, Process: s.Process, Kind: want.Kind, Permits: max(want.Permits, 1),
			Grace: grace.Microseconds(),
		})
		r.Changed = true
		if len(r.Holds) == 1 && r.Holds[0].Process != "" {
			r.Calls = append(r.Calls, Call{Process: r.Holds[0].Process, ID: r.Holds[0].ID, Signal: driver.Wanted,
				At: s.Now})
		}
	}
	r.Settle(s.Now)
	held.Ahead = at
	if held.Remaining == 0 { // the name is kept for others
		held.Remaining = s.Left(r.turnsEnd(at))
	}
	return held
}

// Renew extends a hold by its TTL, or returns [driver.ErrNotHeld].
func (r *Record) Renew(s Step, want driver.Hold) error {
	h := r.live(s.Now, want)
	if h == nil {
		return driver.ErrNotHeld
	}
	h.Until, r.Changed = max(h.Until, s.After(Millis(min(want.TTL, driver.MaxTTL)))), true
	h.Process = s.hearer()
	return nil
}

// Attach renews a hold that another process may have taken, and fills in g. That process may have used all its tokens.
func (r *Record) Attach(s Step, want driver.Hold, g *driver.Grant) error {
	err := r.Renew(s, want)
	if err == nil {
		g.TTL, g.Token, g.Span = Millis(want.TTL), r.Find(want).Token, 1
	}
	return err
}

// live is a hold that is not over.
func (r *Record) live(now int64, want driver.Hold) *Hold {
	if h := r.Find(want); h != nil && h.Until > now && !h.IsKept() {
		return h
	}
	return nil
}

// Release ends a hold, and calls whoever may get in. It returns [driver.ErrNotHeld] if there was none.
func (r *Record) Release(s Step, want driver.Hold, end driver.End) error {
	h := r.Find(want)
	if h == nil {
		return driver.ErrNotHeld
	}
	lived := h.Until > s.Now
	r.Light = !r.Changed && lived && end.Keep <= 0 && s.Left(h.Until) <= lightest
	if lived && r.Last == h.Top && !h.IsKept() { // nothing was given out or raised since
		r.Last = min(r.Last, max(end.Last, h.Token))
	} // Of a hold that had run out, nobody knows which numbers were used.
	if lived && h.Process != "" && h.Process != s.Process && !h.IsKept() {
		r.Calls = append(r.Calls, Call{Process: h.Process, ID: h.ID, Signal: driver.Lost, At: s.Now})
	}
	if lived && end.Keep > 0 {
		r.keep(s, h, end)
	} else {
		id := h.ID
		r.keepHolds(func(h *Hold) bool { return h.ID != id })
	}
	r.Purge(s.Now)
	r.Lapse(s.Now)
	r.Settle(s.Now)
	if !lived {
		return driver.ErrNotHeld
	}
	return nil
}

// lightest is for how long a name may stay taken in vain after a crash of the store. Whoever takes it in the meantime
// has its change flushed, and with it the release before.
const lightest = time.Minute

// survivesPowerLoss is the shortest minimum hold that is worth a flush: booting takes longer than that.
const survivesPowerLoss = 5 * time.Second

// keep has the name stay taken for a while after its hold.
func (r *Record) keep(s Step, h *Hold, end driver.End) {
	keep := Millis(min(end.Keep, driver.MaxTTL))
	h.ID, h.Process = keptID+strings.TrimPrefix(h.ID, keptID), ""
	h.Until, h.Kept = s.After(keep), s.Wall+keep.Microseconds()
	if h.Kind == driver.Once {
		h.Value = end.Value
	}
	r.Changed = true
	r.Durable = r.Durable || keep >= survivesPowerLoss
}

// Raise makes token the largest one given out, as [driver.Raiser] says.
func (r *Record) Raise(s Step, want driver.Hold, token int64) error {
	switch {
	case r.live(s.Now, want) == nil:
		return driver.ErrNotHeld
	case token > s.Wall+driver.RaiseLimit.Microseconds():
		return fmt.Errorf("the token %d is more than ten years ahead of the clock: %w", token, driver.ErrInvalid)
	case token > r.Last:
		r.Last, r.Changed = token, true
	}
	return nil
}

// Resize makes limit the capacity of a semaphore, as [driver.Resizer] says. Who waits for more than that is called, to
// hear that it can never be had.
func (r *Record) Resize(s Step, limit int) error {
	r.Purge(s.Now)
	r.Lapse(s.Now)
	switch err := driver.CheckLimit(limit); {
	case err != nil:
		return err
	case r.Free():
		return driver.ErrNotHeld
	case r.Kind.Family() != driver.Permits:
		return &driver.MismatchError{Have: r.Kind, Want: driver.Permits}
	}
	r.Limit, r.Changed = limit, true
	for i := len(r.Line) - 1; i >= 0; i-- {
		if r.Line[i].Permits > limit {
			r.call(&r.Line[i], s.Now)
			r.quit(i)
		}
	}
	r.Settle(s.Now)
	return nil
}

// Leave undoes all that a request may have in the record.
func (r *Record) Leave(s Step, id string) {
	r.quit(r.InLine(id))
	if r.Find(driver.Hold{ID: id}) != nil {
		r.Release(s, driver.Hold{ID: id}, driver.End{})
		return
	}
	r.Purge(s.Now)
	r.Settle(s.Now)
}

// readable makes what describes a holder fit for any store, and short.
func readable(who driver.Holder) driver.Holder {
	for _, s := range []*string{&who.Label, &who.Host, &who.Note} {
		const most = 1024
		*s = strings.ReplaceAll(strings.ToValidUTF8((*s)[:min(len(*s), most)], "\uFFFD"), "\x00", "\uFFFD")
	}
	return who
}
