// Package board passes on to the places and holds of this process what other processes tell them.
package board

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// Board knows who waits and who holds here, by ID. Each client of pawl's has one channel for what others tell them. A
// message is the place in line that may come, with a space and a number of ms if it is to look later; "!" and a hold
// that others want; or "-" and a hold that somebody ended.
type Board struct {
	s     *server.Server
	renew func(context.Context, []driver.Hold) []error

	listener server.Listener

	mu      sync.Mutex        // held while Notify runs, so that it does not run after Leave or Release has returned
	clients map[string]string // their channels, by UUID
	places  map[string]func(driver.Signal)
	holds   map[string]Hold
	next    time.Time // when the first of them may run out; zero: there was none
}

// Hold is one that this driver got.
type Hold struct {
	Notify  func(driver.Signal)
	Name    string
	Line    string    // the key where others wait, if it may be kept for others of this process; else ""
	Until   time.Time // then it has run out, unless it was renewed
	Permits int32
	Kind    driver.Kind
	Twice   bool // its request was sent twice, and may still arrive
	Asked   bool // it has only been asked for
}

// Channels are the beginning of those on which clients are told news; the client's UUID follows.
const Channels = "pawl:client:"

// HoldOf is what the Board knows of r, granted now.
func HoldOf(r *driver.Request) Hold {
	return Hold{Notify: r.Notify, Name: r.Name, Kind: r.Kind, Permits: int32(r.Permits), Until: after(r.TTL)}
}

// after is when the server has counted to ttl that has begun to by now, though its clock goes a little slower.
func after(ttl time.Duration) time.Time { return time.Now().Add(ttl + ttl/1000 + 2*time.Millisecond) }

// Client is the UUID of the client that made an ID.
func Client(id string) string {
	uuid, _, _ := strings.Cut(id, ":")
	return uuid
}

// New makes a Board. renew is the driver's own.
func New(s *server.Server, renew func(context.Context, []driver.Hold) []error) *Board {
	b := &Board{s: s, renew: renew, clients: map[string]string{}, places: map[string]func(driver.Signal){},
		holds: map[string]Hold{}}
	b.listener.Hear = b.hear
	return b
}

// Channel is that of the client that made id. It is listened to from now on, soon.
func (b *Board) Channel(id string) string {
	b.mu.Lock()
	c, known := b.clients[Client(id)]
	if !known {
		c = Channels + Client(id)
		b.clients[Client(id)] = c
	}
	b.mu.Unlock()
	if !known {
		b.s.Listen(&b.listener, c)
	}
	return c
}

// Wait lets a place hear news.
func (b *Board) Wait(id string, notify func(driver.Signal)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.places[id] = notify
}

// Listen has a place look at each message on these channels, too, until it calls end.
func (b *Board) Listen(id string, sharded bool, channels ...string) (end func()) {
	l := &server.Listener{Sharded: sharded, Hear: func(message string) {
		if message != "" {
			b.Later(id, 0)
		}
	}}
	b.s.Listen(l, channels...)
	return func() { b.s.Unlisten(l, channels...) }
}

// Leave ends Wait.
func (b *Board) Leave(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.places, id)
}

// Hold lets the holder hear news, until it is released or runs out.
func (b *Board) Hold(id string, h Hold) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.holds[id] = h
	b.expect(h.Until)
}

// expect looks at t who ran out. b.mu is held.
func (b *Board) expect(t time.Time) {
	if !b.next.IsZero() && !t.Before(b.next) {
		return
	}
	b.next = t
	time.AfterFunc(time.Until(t), func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.next != t || b.s.Life.Err() != nil {
			return
		}
		now, next := time.Now(), time.Time{}
		var over []driver.Hold
		for id, h := range b.holds {
			if !h.Until.After(now) {
				over = append(over, h.is(id))
			} else if next.IsZero() || h.Until.Before(next) {
				next = h.Until
			}
		}
		if b.next = (time.Time{}); !next.IsZero() {
			b.expect(next)
		}
		b.check(over, true)
	})
}

// looking is a TTL so short that a renewal changes nothing.
const looking = time.Millisecond

// is names the hold, to look whether it is there.
func (h *Hold) is(id string) driver.Hold {
	return driver.Hold{Kind: h.Kind, Name: h.Name, ID: id, Permits: int(h.Permits), TTL: looking}
}

// check tells the holders of those that the server does not have any more. One that ran out here and is still there is
// another process's, which has attached it.
func (b *Board) check(holds []driver.Hold, ranOut bool) {
	if len(holds) == 0 {
		return
	}
	b.s.Life.Go(func() {
		for i, err := range b.renew(b.s.Life, holds) {
			switch {
			case errors.Is(err, driver.ErrNotHeld):
				b.hear("-" + holds[i].ID)
			case ranOut:
				b.mu.Lock()
				if err != nil { // the server said nothing
					b.expect(time.Now().Add(time.Second))
				} else if b.holds[holds[i].ID].Until.Before(time.Now()) { // and was not renewed here meanwhile
					delete(b.holds, holds[i].ID)
				}
				b.mu.Unlock()
			}
		}
	})
}

// Release ends Hold.
func (b *Board) Release(id string) (Hold, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	h, ok := b.holds[id]
	delete(b.holds, id)
	return h, ok
}

// hear is told a message on the channel of a client, or "" when it is live: some may have been missed before.
func (b *Board) hear(message string) {
	if message == "" {
		b.missed()
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if id, ok := strings.CutPrefix(message, "-"); ok {
		if h, ok := b.holds[id]; ok {
			delete(b.holds, id)
			h.Notify(driver.Lost)
		}
		return
	}
	if id, ok := strings.CutPrefix(message, "!"); ok {
		if h, ok := b.holds[id]; ok && h.Line != "" {
			h.Notify(driver.Wanted)
		}
		return
	}
	member, later, _ := strings.Cut(message, " ")
	id := strings.TrimSuffix(member[:len(member)-len(tail(member))], ":write")
	notify := b.places[id]
	if notify == nil {
		return
	}
	if ms, _ := strconv.Atoi(later); ms > 0 {
		b.Later(id, time.Duration(ms)*time.Millisecond)
		return
	}
	notify(driver.Changed)
}

// tail is what stands behind the ID in the name of a place: "~", or "*" and its weight.
func tail(member string) string {
	if i := strings.IndexAny(member, "~*"); i >= 0 {
		return member[i:]
	}
	return ""
}

// Later tells a place to look, if it waits then.
func (b *Board) Later(id string, after time.Duration) {
	time.AfterFunc(after, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if notify := b.places[id]; notify != nil && b.s.Life.Err() == nil {
			notify(driver.Changed)
		}
	})
}

// missed has all who wait look, spread over a tenth of a second, and tells holders whose holds were ended meanwhile, or
// whose names others wait for.
func (b *Board) missed() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id := range b.places {
		b.Later(id, rand.N(100*time.Millisecond))
	}
	kept := map[string]string{}
	var holds []driver.Hold
	for id, h := range b.holds {
		if h.Line != "" {
			kept[id] = h.Line
		}
		if !h.Asked {
			holds = append(holds, h.is(id))
		}
	}
	b.check(holds, false)
	if len(kept) > 0 {
		b.s.Life.Go(func() { b.ask(b.s.Life, kept) })
	}
}

// ask tells the holders whose names others wait for already.
func (b *Board) ask(ctx context.Context, kept map[string]string) {
	for id, line := range kept {
		a, err := b.s.Do(ctx, server.Request{Limit: time.Second, Keys: []string{line}, Args: []string{"ZCARD"}})
		if err == nil && a.Int() > 0 {
			b.hear("!" + id)
		}
	}
}

// Idle reports whether nothing is held that was got here.
func (b *Board) Idle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, h := range b.holds {
		if time.Now().Before(h.Until) {
			return false
		}
	}
	return true
}
