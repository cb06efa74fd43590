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
	"github.com/pawl-lock/pawl/internal/watch"
)

// order is one of the rows.
type order struct {
	name    string
	compare func(a, b watch.Row) int // nil: as the View has them
}

var orders = []order{
	{"what hurts first", nil},
	{"the oldest first", func(a, b watch.Row) int { return began(a).Compare(began(b)) }},
	{"the most waiting first", func(a, b watch.Row) int { return cmp.Compare(b.Waiters, a.Waiters) }},
	{"by name", func(a, b watch.Row) int { return strings.Compare(a.Name, b.Name) }},
}

func began(r watch.Row) time.Time {
	if h := r.Oldest(); h != nil {
		return h.Since
	}
	return r.Seen
}

// top is what is on the screen.
type top struct {
	board  *watch.Board
	view   *watch.View
	frozen bool
	order  int
	at     int    // the chosen row
	name   string // its lock, so that it stays chosen when others come and go
	store  *watch.Store
	open   bool // that lock alone is shown
	asking *watch.Hold
	typed  string
	said   string // about what was done last
}

// Run shows the locks until somebody presses q, or ctx ends.
func Run(ctx context.Context, in, out *os.File, b *watch.Board) error {
	before, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return err
	}
	defer term.Restore(int(in.Fd()), before)
	fmt.Fprint(out, "\x1b[?1049h\x1b[?25l") // another screen, no cursor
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
		wide, high, err := term.GetSize(int(out.Fd()))
		if err != nil || wide < 20 || high < 5 {
			wide, high = 80, 24
		}
		t.look()
		fmt.Fprint(out, "\x1b[H"+strings.Join(t.draw(wide, high), "\x1b[K\r\n")+"\x1b[K\x1b[J")
		select {
		case k, ok := <-keys:
			if !ok || !t.press(ctx, k, high) {
				return nil
			}
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// split returns what was typed, key by key.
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

// look takes in what is known now.
func (t *top) look() {
	if t.view != nil && t.frozen {
		return
	}
	v := *t.board.View()
	if by := orders[t.order].compare; by != nil {
		v.Rows = slices.Clone(v.Rows)
		slices.SortStableFunc(v.Rows, by)
	}
	t.view = &v
	at := slices.IndexFunc(v.Rows, func(r watch.Row) bool { return r.Name == t.name && r.Store == t.store })
	if at >= 0 {
		t.at = at
	}
	if !t.open {
		t.choose(t.at)
	}
}

func (t *top) choose(at int) {
	if t.at = min(max(at, 0), len(t.view.Rows)-1); t.at >= 0 {
		t.name, t.store = t.view.Rows[t.at].Name, t.view.Rows[t.at].Store
	}
	t.at = max(t.at, 0)
}

// row returns the chosen lock, or nil.
func (t *top) row() *watch.Row {
	if t.store == nil {
		return nil
	}
	return t.view.Find(t.store, t.name)
}

// press does what a key says, and reports whether to go on.
func (t *top) press(ctx context.Context, key string, high int) bool {
	if t.asking != nil {
		t.answer(ctx, key)
		return key != "\x03"
	}
	t.said = ""
	switch key {
	case "q", "\x03":
		return false
	case "j", "\x1b[B":
		t.choose(t.at + 1)
	case "k", "\x1b[A":
		t.choose(t.at - 1)
	case " ":
		t.choose(t.at + high/2)
	case "s":
		t.order = (t.order + 1) % len(orders)
	case "f":
		t.frozen = !t.frozen
	case "\r", "\n":
		t.open = t.store != nil
	case "\x1b", "\x7f":
		t.open = false
	case "b":
		if r := t.row(); r != nil {
			t.asking, t.typed = r.Oldest(), ""
		}
	}
	return true
}

// answer takes in the last signs of a token, and breaks the hold if they are right.
func (t *top) answer(ctx context.Context, key string) {
	switch key {
	case "\x1b", "\x03":
		t.asking, t.said = nil, "Nothing was broken"
	case "\x7f", "\b":
		t.typed = t.typed[:max(0, len(t.typed)-1)]
	case "\r", "\n":
		h := t.asking
		if t.asking = nil; t.typed != h.Last() {
			t.said = "That is not the end of " + h.Sign() + ": nothing was broken"
			return
		}
		ctx, stop := context.WithTimeout(ctx, 10*time.Second)
		defer stop()
		switch err := t.store.Client.Steal(ctx, t.name, h.Holder); {
		case errors.Is(err, pawl.ErrNotHeld):
			t.said = "It was over already"
		case err != nil:
			t.said = "It could not be broken: " + watch.Plain(err.Error())
		default:
			t.store.Broke(h.ID, "you")
			t.said = "The hold of " + watch.Who(h.Holder) + " on " + watch.Plain(t.name) + " was broken"
		}
	default:
		if len(key) == 1 && key > " " && len(t.typed) < 8 {
			t.typed += key
		}
	}
}
