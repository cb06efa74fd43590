package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// format is the version of the stored format. A reader refuses any other.
const format = 1

// document is the content of a record. Its JSON is a stored format.
type document struct {
	Format  int           `json:"pawl"`
	Name    string        `json:"name"`    // with its prefix, escaped as a URL path segment
	Nonce   string        `json:"nonce"`   // of this write: no content, and so no ETag, ever returns
	Seq     int64         `json:"seq"`     // rises with each write; it only filters stale watch events
	Written int64         `json:"written"` // by the backend's clock, at the earliest
	Kind    driver.Kind   `json:"kind,omitempty"`
	Limit   int           `json:"limit,omitempty"`
	Last    int64         `json:"last"` // the largest token reserved
	Holds   []storedHold  `json:"holds,omitempty"`
	Queue   []queuedEntry `json:"queue,omitempty"`
}

// timer is the end of a hold, a grace period or a heartbeat, in a form that needs no common clock.
type timer struct {
	Nonce     string `json:"nonce"`             // of the write that started it
	Remaining int64  `json:"remaining"`         // at most this much was left when this version was written
	Expires   int64  `json:"expires,omitempty"` // by the backend's clock, at the latest; 0: timestamps must not end it
}

type storedHold struct {
	Kind    driver.Kind   `json:"kind"`
	ID      string        `json:"id"`
	Token   int64         `json:"token"`
	Top     int64         `json:"top"`
	Permits int           `json:"permits"`
	Since   int64         `json:"since"`
	Value   []byte        `json:"value,omitempty"`
	Who     driver.Holder `json:"who,omitzero"`
	Timer   timer         `json:"timer"`
}

func (h *storedHold) state(until int64) state.Hold {
	return state.Hold{Kind: h.Kind, ID: h.ID, Token: h.Token, Top: h.Top, Permits: h.Permits, Since: h.Since,
		Value: h.Value, Holder: h.Who, Until: until}
}

// isKept reports whether h is a minimum hold or the result of a Once.
func (h *storedHold) isKept() bool { return (&state.Hold{ID: h.ID}).IsKept() }

func (h *storedHold) isPawlLeader() bool { return h.Kind == driver.Leader && h.Token != 0 }

type queuedEntry struct {
	Kind      driver.Kind `json:"kind"`
	ID        string      `json:"id"`
	Permits   int         `json:"permits"`
	Grace     int64       `json:"grace"`
	Reserved  timer       `json:"reserved,omitzero"` // its grace period, once that has begun
	Heartbeat timer       `json:"heartbeat"`
}

// decode parses a record. What it does not understand is an error, so that it never counts as free.
func decode(o Object) (doc document, err error) {
	if len(o.Data) == 0 && (o.Version == "" || o.Shared || o.Foreign != nil) {
		return doc, nil
	}
	var header struct {
		Format int `json:"pawl"`
	}
	switch err := json.Unmarshal(o.Data, &header); {
	case err != nil || header.Format < 1:
		return doc, errors.New("it is not a pawl record: use another name or prefix, or delete it")
	case header.Format != format:
		return doc, fmt.Errorf("it has format %d, and this version reads format %d: upgrade pawl", header.Format, format)
	}
	if json.Unmarshal(o.Data, &doc) != nil || !doc.valid() {
		return document{}, errors.New("it is damaged: delete it once no process holds the lock")
	}
	return doc, nil
}

func (doc *document) valid() bool {
	longest := 2 * driver.MaxTTL.Microseconds()
	inRange := func(n, most int64) bool { return 0 <= n && n <= most }
	validTimer := func(t timer) bool {
		return t.Nonce != "" && t.Remaining > 0 && t.Remaining <= longest && inRange(t.Expires, state.LargestToken)
	}
	for _, h := range doc.Holds {
		if h.ID == "" || h.Token < 1 || h.Permits < 1 || !validTimer(h.Timer) {
			return false
		}
	}
	for _, w := range doc.Queue {
		if w.ID == "" || w.Permits < 1 || !inRange(w.Grace, longest) || !validTimer(w.Heartbeat) ||
			w.Reserved != (timer{}) && !validTimer(w.Reserved) {
			return false
		}
	}
	return doc.name() != "" && doc.Nonce != "" && inRange(doc.Last, 2*state.LargestToken) &&
		inRange(doc.Written, state.LargestToken)
}

// name returns the lock's name with its prefix, or "" if there is none.
func (doc *document) name() string {
	name, _ := url.PathUnescape(doc.Name)
	return name
}

func (doc *document) hold(id string) *storedHold {
	if i := slices.IndexFunc(doc.Holds, func(h storedHold) bool { return h.ID == id }); i >= 0 {
		return &doc.Holds[i]
	}
	return nil
}

func sameHolds(a, b []storedHold) bool {
	return slices.EqualFunc(a, b, func(a, b storedHold) bool { return a.ID == b.ID && a.Timer.Nonce == b.Timer.Nonce })
}

// differs reports whether doc says more than that time has passed since old. state.Record.Changed cannot decide that:
// two processes never agree to the microsecond on when a grace period begins, and would correct each other forever.
func (doc *document) differs(old *document) bool {
	return doc.Last != old.Last || doc.Limit != old.Limit || !sameHolds(doc.Holds, old.Holds) ||
		!slices.EqualFunc(doc.Queue, old.Queue, func(a, b queuedEntry) bool {
			return a.ID == b.ID && a.Reserved.Nonce == b.Reserved.Nonce && a.Heartbeat.Nonce == b.Heartbeat.Nonce
		})
}
