package sqllock

import (
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/state"
)

// known is what a driver remembers of rows and of the server's clock, so that a step on one name needs no reading: the
// driver guesses the row and the time, and the server writes only if the row has that version and its clock is within
// the guessed window. Nothing rests on the guess: if it is wrong, nothing is written, and the step is made on what was
// really there.
//
// A lock that nobody else wants is one statement this way, and its release another; and a waiter whom a notification
// has brought the row needs just one to take the name.
type known struct {
	mu    sync.Mutex
	rows  map[string]row // by stored name
	at    time.Time      // when the clock was read last; zero: never
	now   int64          // what it showed
	round time.Duration  // the round trip of that reading
	least time.Duration  // of the round trips lately
	since time.Time      // when that was
}

// row is a record as it was known last.
type row struct {
	record
	own time.Time // this driver wrote it then; what was read before is old
	shy time.Time // no guesses until then
}

const (
	mostKnown             = 2000
	clockGood             = 10 * time.Second // for as long a reading of the server's clock can be counted on
	drift                 = time.Millisecond // that two clocks may differ by after that
	leastSlack, mostSlack = 20 * time.Millisecond, time.Second
	shyFor                = 5 * time.Second // after a guess whose failure has cost a round trip
)

// window is what the server's clock must be between for a write to count, in microseconds. The zero window is all time.
type window struct{ from, to int64 }

// window is within which the guess of a sight holds. It is zero for what was read.
func (s *sight) window() window {
	if s.Slack == 0 {
		return window{}
	}
	return window{s.Now, s.Now + s.Slack}
}

// guess says what may be there of a single name; nil: not known well enough.
func (k *known) guess(names []string) *sight {
	if len(names) != 1 {
		return nil
	}
	k.mu.Lock()
	row, ok := k.rows[names[0]]
	at, round := k.at, k.round
	now := k.estimate()
	k.mu.Unlock()
	slack := min(max(leastSlack, 4*round), mostSlack) // a busy machine is late, and a wrong guess costs two round trips
	if !ok || time.Since(at) > clockGood || 2*round > mostSlack || time.Now().Before(row.shy) {
		return nil
	}
	r := row.record
	r.Contents = r.Contents.Clone()
	out := &sight{Moment: state.Moment{Now: now, Wall: now, Slack: slack.Microseconds()}}
	out.add(&r)
	if r.changesIn(out.window()) {
		return nil
	}
	return out
}

// took notes how long a statement has taken: the shortest of a minute is the way, the others have waited for something.
// The caller has mu.
func (k *known) took(d time.Duration) {
	if now := time.Now(); k.least == 0 || d < k.least || now.Sub(k.since) > time.Minute {
		k.least, k.since = d, now
	}
}

// trip returns how long a statement is on its way, there and back; 0: not known yet.
func (k *known) trip() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.least
}

// time returns what the server's clock shows now, or a little less.
func (k *known) time() int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.estimate()
}

// estimate returns what the server's clock shows now, or a little less. The caller has mu.
func (k *known) estimate() int64 { return k.now + (time.Since(k.at) - drift).Microseconds() }

// changesIn reports whether a hold or a turn begins or ends within a window, so that it matters which instant it is.
func (r *record) changesIn(w window) bool {
	in := func(t int64) bool { return t > w.from && t <= w.to+1 }
	for _, h := range r.Holds {
		if in(h.Until) {
			return true
		}
	}
	for _, l := range r.Queue {
		if in(l.At) || in(l.At+l.Grace) {
			return true
		}
	}
	return false
}

// saw remembers what was read in a request that was sent at an instant.
func (k *known) saw(s *sight, sent time.Time) {
	if s == nil || s.Now == 0 {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.at, k.now = time.Now(), s.Now
	k.round = k.at.Sub(sent)
	k.took(k.round)
	if len(s.order) != 1 {
		return
	}
	r := *s.order[0]
	if old := k.rows[r.Name]; !old.own.After(sent) {
		r.Contents = r.Contents.Clone()
		k.put(row{record: r, shy: old.shy})
	}
}

// wrote remembers a row that was written by a statement that took so long.
func (k *known) wrote(w write, d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.took(d)
	k.put(row{w.record, time.Now(), k.rows[w.Name].shy})
}

// heard remembers a row that another process has just written and told of, unless a later one is known.
func (k *known) heard(r record) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.rows[r.Name].written <= r.written {
		k.put(row{record: r}) // guesses are worth it where others tell
	}
	if time.Since(k.at) > clockGood || r.written > k.estimate() {
		k.at, k.now = time.Now(), r.written
	}
}

func (k *known) put(r row) {
	if len(k.rows) >= mostKnown {
		clear(k.rows)
	}
	r.Changed, r.Notifications = false, nil
	k.rows[r.Name] = r
}

// shun has nobody guess about a name until an instant.
func (k *known) shun(name string, until time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if r, ok := k.rows[name]; ok {
		r.shy = until
		k.rows[name] = r
	}
}

// forget is for rows of which nobody knows what became of them.
func (k *known) forget(ws []write) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, w := range ws {
		delete(k.rows, w.Name)
	}
}
