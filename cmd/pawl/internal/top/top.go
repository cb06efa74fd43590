// Package top shows the locks on a terminal, live.
package top

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// order is a sort order of the rows.
type order struct {
	name    string
	compare func(a, b watch.Row) int // nil: as the View has them
}

var orders = []order{
	{"stuck first", nil},
	{"oldest first", func(a, b watch.Row) int { return began(a).Compare(began(b)) }},
	{"most waiters first", func(a, b watch.Row) int { return cmp.Compare(b.Waiters, a.Waiters) }},
	{"by name", func(a, b watch.Row) int { return strings.Compare(a.Name, b.Name) }},
}

func began(r watch.Row) time.Time {
	if h := r.Oldest(); h != nil {
		return h.Since
	}
	return r.Seen
}

// top is the state of the screen.
type top struct {
	board      *watch.Board
	view       *watch.View
	frozen     bool
	order      int
	at         int    // the selected row
	name       string // its lock, so that it stays selected when others come and go
	store      *watch.Backend
	open       bool   // that lock alone is shown
	holdID     string // the selected holder of the open lock
	confirming *watch.Hold
	typed      string
	message    string // the result of the last action
}

// Run shows the locks until somebody presses q, or ctx ends.
func Run(ctx context.Context, in, out *os.File, b *watch.Board) error {
	before, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return err
	}
	defer term.Restore(int(in.Fd()), before)
	fmt.Fprint(out, "\x1b[?1049h\x1b[?25l") // alternate screen, hidden cursor
	defer fmt.Fprint(out, "\x1b[?25h\x1b[?1049l")
	keys := make(chan string)
	go func() {
		defer close(keys)
		buf := make([]byte, 64)
		for {
			n, err := in.Read(buf)
			if err != nil {
				return
			}
			for _, k := range split(string(buf[:n])) {
				select {
				case keys <- k:
				case <-ctx.Done():
					return
				}
			}
		}
	}()
	t := &top{board: b}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		width, height, err := term.GetSize(int(out.Fd()))
		if err != nil || width < 20 || height < 5 {
			width, height = 80, 24
		}
		t.refresh()
		fmt.Fprint(out, "\x1b[H"+strings.Join(t.draw(width, height), "\x1b[K\r\n")+"\x1b[K\x1b[J")
		select {
		case k, ok := <-keys:
			if !ok || !t.press(ctx, k, height) {
				return nil
			}
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// split divides terminal input into keys.
func split(s string) (keys []string) {
	for s != "" {
		n := 1
		if strings.HasPrefix(s, "\x1b[") && len(s) > 2 {
			n = 3
		}
		keys = append(keys, s[:n])
		s = s[n:]
	}
	return keys
}

// refresh updates the view.
func (t *top) refresh() {
	if t.view != nil && t.frozen {
		return
	}
	if t.open {
		t.store.Want(t.name)
	}
	v := *t.board.View()
	if by := orders[t.order].compare; by != nil {
		v.Rows = slices.Clone(v.Rows)
		slices.SortStableFunc(v.Rows, by)
	}
	t.view = &v
	at := slices.IndexFunc(v.Rows, func(r watch.Row) bool { return r.Name == t.name && r.Backend == t.store })
	if at >= 0 {
		t.at = at
	}
	if !t.open && t.confirming == nil { // the prompt must keep naming the same lock
		t.selectRow(t.at)
	}
}

func (t *top) selectRow(at int) {
	if t.at = min(max(at, 0), len(t.view.Rows)-1); t.at >= 0 {
		t.name, t.store = t.view.Rows[t.at].Name, t.view.Rows[t.at].Backend
	}
	t.at = max(t.at, 0)
}

// row returns the selected lock, or nil.
func (t *top) row() *watch.Row {
	if t.store == nil {
		return nil
	}
	return t.view.Find(t.store, t.name)
}

// press handles a key, and reports whether to continue.
func (t *top) press(ctx context.Context, key string, height int) bool {
	if t.confirming != nil {
		t.confirm(ctx, key)
		return key != "\x03"
	}
	t.message = ""
	switch key {
	case "q", "\x03":
		return false
	case "j", "\x1b[B":
		t.move(1)
	case "k", "\x1b[A":
		t.move(-1)
	case " ":
		t.move(height / 2)
	case "s":
		t.order = (t.order + 1) % len(orders)
	case "f":
		t.frozen = !t.frozen
	case "\r", "\n":
		t.open = t.store != nil
	case "\x1b", "\x7f":
		t.open = false
	case "b":
		t.offerForceRelease()
	}
	return true
}

// picksHolder reports whether r is open and has several holders, of which the keys select one.
func (t *top) picksHolder(r *watch.Row) bool {
	return t.open && r != nil && !r.Stale && len(r.Holds) > 1
}

// selectedHolder returns the index of the selected hold of r, which is the oldest until the user moves.
func (t *top) selectedHolder(r *watch.Row) int {
	return max(0, slices.IndexFunc(r.Holds, func(h watch.Hold) bool { return h.ID == t.holdID }))
}

// move selects another holder or another lock.
func (t *top) move(by int) {
	r := t.row()
	if !t.picksHolder(r) {
		t.selectRow(t.at + by)
		return
	}
	t.holdID = r.Holds[min(max(t.selectedHolder(r)+by, 0), len(r.Holds)-1)].ID
}

// offerForceRelease asks for the confirmation for the selected hold, or says why it does not.
func (t *top) offerForceRelease() {
	switch r := t.row(); {
	case r == nil || len(r.Holds) == 0:
	case r.Stale || !t.store.State().Current(r.Reading()): // The view may be frozen.
		t.message = "Its present state is not known, so it cannot be force-released"
	case len(r.Holds) > 1 && !t.open:
		t.open, t.message = true, "It has several holders: select one with j and k, and press b"
	case r.Holds[t.selectedHolder(r)].Refusal != nil:
		t.message = "Cannot force-release: " + r.Holds[t.selectedHolder(r)].Refusal.Error()
	default:
		t.confirming, t.typed = &r.Holds[t.selectedHolder(r)], ""
	}
}

// confirm reads the last digits of the token, and force-releases the hold if they match.
func (t *top) confirm(ctx context.Context, key string) {
	switch key {
	case "\x1b", "\x03":
		t.confirming, t.message = nil, "Canceled: nothing was released"
	case "\x7f", "\b":
		t.typed = t.typed[:max(0, len(t.typed)-1)]
	case "\r", "\n":
		h := t.confirming
		if t.confirming = nil; t.typed != h.Suffix() {
			t.message = "That is not the end of " + h.Identifier() + ": nothing was released"
			return
		}
		ctx, stop := context.WithTimeout(ctx, 10*time.Second)
		defer stop()
		switch err := t.store.ForceRelease(ctx, t.name, h.Holder, "you"); {
		case errors.Is(err, pawl.ErrNotHeld):
			t.message = "The hold had already ended"
		case errors.Is(err, pawl.ErrUnknown):
			t.message = "The backend has not confirmed the force-release: " + watch.Cause(err)
		case err != nil:
			t.message = "Cannot force-release: " + watch.Cause(err)
		default:
			t.message = fmt.Sprintf("Force-released %s in %s from %s %s", t.name, t.store.Name,
				watch.Who(h.Holder), watch.Where(h.Holder))
		}
	default:
		if len(key) == 1 && key > " " && len(t.typed) < 8 {
			t.typed += key
		}
	}
}
