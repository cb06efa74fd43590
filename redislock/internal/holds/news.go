package holds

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

// news knows who waits and who holds here, by ID. Each client of pawl's has one channel for what others tell them. A
// message is the place in line that may come, with a space and a number of ms if it is to look later; "!" and a hold
// that others want; or "-" and a hold that somebody ended.
type news struct {
	s     *server.Server
	renew func(context.Context, []driver.Hold) []error

	mu      sync.Mutex        // held while Notify runs, so that it does not run after Leave or Release has returned
	clients map[string]string // their channels, by UUID
	places  map[string]func(driver.Signal)
	holds   map[string]hold
	next    driver.Instant // when the first of them may run out; 0: there was none
}

// hold is one that this driver got.
type hold struct {
	notify  func(driver.Signal)
	end     func() // ends listening for a hold that was attached; else nil
	name    string
	line    string         // the key where others wait, if it may be kept for others of this process; else ""
	until   driver.Instant // then it has run out, unless it was renewed
	permits int32
	kind    driver.Kind
	twice   bool // its request was sent twice, and may still arrive
	asked   bool // it has only been asked for
}

// Channels are the beginning of those on which clients are told news; the client's UUID follows.
const Channels = "pawl:client:"

// after returns when a TTL that began by now is over, even on a server whose clock is a little slow.
func after(ttl time.Duration) driver.Instant {
	return driver.Now().Add(ttl + ttl/1000 + 2*time.Millisecond)
}

// Client returns the UUID of the client that made an ID.
func Client(id string) string {
	uuid, _, _ := strings.Cut(id, ":")
	return uuid
}

// newNews makes news. renew is the driver's own.
func newNews(s *server.Server, renew func(context.Context, []driver.Hold) []error) *news {
	return &news{s: s, renew: renew, clients: map[string]string{}, places: map[string]func(driver.Signal){},
		holds: map[string]hold{}}
}

// channel is that of the client that made id. It is listened to from now on, soon.
func (n *news) channel(id string) string {
	n.mu.Lock()
	c, known := n.clients[Client(id)]
	if !known {
		c = Channels + Client(id)
		n.clients[Client(id)] = c
	}
	n.mu.Unlock()
	if !known {
		n.s.Listen(n.hear, false, c)
	}
	return c
}

// wait lets a place hear news; with nil, no more.
func (n *news) wait(id string, notify func(driver.Signal)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.places[id] = notify; notify == nil {
		delete(n.places, id)
	}
}

// hold lets the holder hear news, until it is released or runs out.
func (n *news) hold(r *driver.Request, h hold) {
	h.notify, h.name, h.kind, h.permits, h.until = r.Notify, r.Name, r.Kind, int32(r.Permits), after(r.TTL)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.forget(r.ID)
	n.holds[r.ID] = h
	n.expect(h.until)
}

// expect sees to it that holds which have run out by t are checked then. n.mu is held.
func (n *news) expect(t driver.Instant) {
	if n.next != 0 && t >= n.next {
		return
	}
	n.next = t
	time.AfterFunc(t.Until(), func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.next != t || n.s.Life.Err() != nil {
			return
		}
		now, next := driver.Now(), driver.Instant(0)
		var over []driver.Hold
		for id, h := range n.holds {
			if h.until <= now {
				over = append(over, h.is(id))
			} else if next == 0 || h.until < next {
				next = h.until
			}
		}
		if n.next = 0; next != 0 {
			n.expect(next)
		}
		n.check(over, true)
	})
}

// looking is a TTL so short that a renewal changes nothing.
const looking = time.Millisecond

// is names the hold, to look whether it is there.
func (h *hold) is(id string) driver.Hold {
	return driver.Hold{Kind: h.kind, Name: h.name, ID: id, Permits: int(h.permits), TTL: looking}
}

// check tells the holders of those that the server does not have any more. One that ran out here and is still there is
// another process's, which has attached it.
func (n *news) check(holds []driver.Hold, ranOut bool) {
	if len(holds) == 0 {
		return
	}
	n.s.Life.Go(func() {
		for i, err := range n.renew(n.s.Life, holds) {
			switch {
			case errors.Is(err, driver.ErrNotHeld):
				n.hear("-" + holds[i].ID)
			case ranOut:
				n.mu.Lock()
				if err != nil { // the server said nothing
					n.expect(driver.Now().Add(time.Second))
				} else if n.holds[holds[i].ID].until < driver.Now() { // and was not renewed here meanwhile
					n.forget(holds[i].ID)
				}
				n.mu.Unlock()
			}
		}
	})
}

// release forgets a hold, and returns it if it was known.
func (n *news) release(id string) (hold, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h, ok := n.holds[id]
	n.forget(id)
	return h, ok
}

// forget drops a hold. n.mu is held.
func (n *news) forget(id string) {
	if end := n.holds[id].end; end != nil {
		end()
	}
	delete(n.holds, id)
}

// hear is told a message on the channel of a client, or "" when it is live: some may have been missed before.
func (n *news) hear(message string) {
	if message == "" {
		n.missed()
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	member, later, _ := strings.Cut(message, " ")
	ms, _ := strconv.Atoi(later)
	h, held := n.holds[message[1:]]
	switch id := PlaceID(member); {
	case held && message[0] == '-':
		n.forget(message[1:])
		h.notify(driver.Lost)
	case held && message[0] == '!' && h.line != "":
		h.notify(driver.Wanted)
	case n.places[id] == nil:
	case ms > 0:
		n.later(id, time.Duration(ms)*time.Millisecond)
	default:
		n.places[id](driver.Changed)
	}
}

// PlaceID returns the ID in a member of a line. Behind it stands "~", or "*" and a weight, or nothing.
func PlaceID(member string) string {
	id, _, _ := strings.Cut(strings.TrimSuffix(member, "~"), "*")
	return id
}

// later tells a place to look, if it waits then.
func (n *news) later(id string, after time.Duration) {
	time.AfterFunc(after, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if notify := n.places[id]; notify != nil && n.s.Life.Err() == nil {
			notify(driver.Changed)
		}
	})
}

// missed has all who wait look, spread over a tenth of a second, and tells holders whose holds were ended meanwhile, or
// whose names others wait for.
func (n *news) missed() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id := range n.places {
		n.later(id, rand.N(100*time.Millisecond))
	}
	var holds []driver.Hold
	for id, h := range n.holds {
		if !h.asked {
			holds = append(holds, h.is(id))
		}
		if h.line != "" {
			n.s.Life.Go(func() {
				count := server.Request{Limit: time.Second, Keys: []string{h.line}, Args: []string{"ZCARD"}}
				if a, _ := n.s.Do(n.s.Life, count); a.Int() > 0 {
					n.hear("!" + id)
				}
			})
		}
	}
	n.check(holds, false)
}

// Idle reports whether nothing is held that was got here.
func Idle(d *Driver) bool {
	n := d.news
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range n.holds {
		if driver.Now() < h.until {
			return false
		}
	}
	return true
}

// renewed says that a hold goes on for ttl.
func (n *news) renewed(id string, ttl time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h, ok := n.holds[id]; ok && ttl > looking { // else it was only looked at
		h.until = after(ttl)
		n.holds[id] = h
	}
}
