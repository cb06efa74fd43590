package sqllock

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

const (
	// maxExtensions limits the holds in one statement, whose depth grows with them.
	maxExtensions = 32

	// maxExtendStatements limits the statements of one attempt, because the rest of the batch waits for them.
	maxExtendStatements = 4
)

// The marks that [conn.extend] replaces. No table name can contain them.
const extendedMark, unchangedMark = argumentMark + "extended", argumentMark + "unchanged"

// extension is a shortcut: a renewal that needs no revision. It replaces the expiry of one hold in the text of the row,
// whatever else has changed there.
//
// A compare-and-swap succeeds only if nobody writes the row for a whole round trip. The other users of a busy semaphore
// or queue may never pause that long, especially if they are nearer to the server.
type extension struct {
	hold  state.Hold // as it was read
	until int64
}

// renew applies the renewal of h, and records the extension that has the same effect, if there is one.
func (r *request) renew(s *step, rec *record, h driver.Hold) error {
	r.extendable = false
	var before state.Hold
	if found := rec.Find(h); found != nil {
		before = *found
	}
	if err := rec.Renew(s.Step, h); err != nil {
		return err
	}
	after := rec.Find(h)
	r.extension = extension{before, after.Until}
	r.extendable = after.Process == before.Process // An extension changes nothing but the expiry.
	return nil
}

// text returns the part of the column state that identifies the hold and ends with its expiry. No string in the JSON
// can contain it, because its quotes would be escaped.
func (e extension) text(until int64) string {
	h := e.hold
	return fmt.Sprintf(`"id":%s,"token":%d,"top":%d,"permits":%d,"until":%d,`, marshal(h.ID), h.Token, h.Top, h.Permits,
		until)
}

// extendConflicting sends extensions for the renewals whose rows were changed by others just after they were read.
func (s *step) extendConflicting(ctx context.Context) {
	if !s.d.uses(renewalExtension) {
		return
	}
	byName := make(map[string][]*request)
	for _, r := range s.requests {
		if r.extendable && r.result.outcome == conflict {
			byName[r.name] = append(byName[r.name], r)
		}
	}
	statements := 0
	for requests := range maps.Values(byName) { // In random order, so that locked rows do not always come first.
		for batch := range slices.Chunk(requests, maxExtensions) {
			if statements == maxExtendStatements {
				return
			}
			statements++
			setResults(batch, s.c.extend(ctx, batch))
		}
	}
}

// extend applies all extensions of some requests for one name, or none. It does not wait for a locked row.
func (c *conn) extend(ctx context.Context, requests []*request) result {
	args := []any{keyOf(requests[0].name), newRevision(), nil, nil} // The two times are set below.
	argument := func(value string) string {
		args = append(args, value)
		return markArguments(c.d.kind, fmt.Sprint("$", len(args)))
	}
	extended, unchanged := "state", "TRUE"
	firstExpiry, lastExpiry := int64(math.MaxInt64), int64(0)
	for _, r := range requests {
		e := r.extension
		old := argument(e.text(e.hold.Until))
		extended = fmt.Sprintf("REPLACE(%s, %s, %s)", extended, old, argument(e.text(e.until)))
		unchanged += fmt.Sprintf(" AND POSITION(%s IN state) > 0", old)
		firstExpiry = min(firstExpiry, e.hold.Until)
		lastExpiry = max(lastExpiry, e.until)
	}
	args[2], args[3] = firstExpiry, lastExpiry
	text := strings.NewReplacer(extendedMark, extended, unchangedMark, unchanged).Replace(c.statements["extend"])
	n, err := rowsAffected(c.execText(ctx, text, args...))
	c.d.cache.remove(requests[0].name)
	return writeResult(n > 0, err)
}
