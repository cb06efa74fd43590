package redlock

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

var _ driver.ResultStore = (*Driver)(nil)

// copies are the results of one name, by member. A member that has none, or has not responded, has nil.
type copies []*driver.Result

// merge returns the greatest result, or driver.ErrNotHeld. One member's copy is enough for a Once to be done, and the
// greatest value that was put is at one of any majority.
func (cs copies) merge() (driver.Result, error) {
	var best *driver.Result
	members := make([]string, len(cs))
	for i, r := range cs {
		if r == nil {
			continue
		}
		members[i] = r.Version
		if best == nil || cmp.Or(bytes.Compare(r.Value, best.Value), compareRemaining(r.Remaining, best.Remaining)) > 0 {
			best = r
		}
	}
	if best == nil {
		return driver.Result{}, driver.ErrNotHeld
	}
	out := *best
	out.Version = version{digest: digestOf(best.Value), remaining: best.Remaining, members: members}.String()
	return out, nil
}

// version identifies a result of the quorum.
type version struct {
	digest    string        // of the value
	remaining time.Duration // when it was read
	members   []string      // the version at each member; "": it has shown no copy
}

func digestOf(value []byte) string {
	sum := sha256.Sum256(value)
	return hex.EncodeToString(sum[:8])
}

func (v version) String() string {
	fields := []string{v.digest, v.remaining.Round(time.Millisecond).String()}
	for _, m := range v.members {
		fields = append(fields, strings.NewReplacer("%", "%25", ",", "%2C").Replace(m))
	}
	return strings.Join(fields, ",")
}

// parseVersion returns false unless text is a version of this quorum.
func (d *Driver) parseVersion(text string) (version, bool) {
	fields := strings.Split(text, ",")
	if len(fields) != 2+len(d.members) {
		return version{}, false
	}
	remaining, err := time.ParseDuration(fields[1])
	v := version{digest: fields[0], remaining: remaining}
	for _, m := range fields[2:] {
		v.members = append(v.members, strings.NewReplacer("%25", "%", "%2C", ",").Replace(m))
	}
	return v, err == nil
}

// storeResponse is a member's response to a request of driver.ResultStore.
type storeResponse struct {
	results []driver.Result
	err     error
}

// storeRequest is a request to one member. It limits its own time, and ends soon after Driver.base does.
type storeRequest func(*member, driver.ResultStore) storeResponse

// withNodeTimeout returns the request that calls f with the timeout of a single request.
func (d *Driver) withNodeTimeout(f func(context.Context, *member, driver.ResultStore) storeResponse) storeRequest {
	return func(m *member, store driver.ResultStore) storeResponse {
		ctx, cancel := context.WithTimeout(d.base, d.nodeTimeout(0))
		defer cancel()
		return f(ctx, m, store)
	}
}

// callStores sends a request to all members and counts their responses in e. accept gets each of them, and returns nil
// if it counts as a success. Once e is decided, it still waits for the members whose last request did not time out.
func (d *Driver) callStores(ctx context.Context, e *QuorumError, request storeRequest,
	accept func(*member, storeResponse) error) error {
	if err := d.life.Ready(ctx); err != nil {
		return err
	}

	responses := eachMember(d, func(m *member) storeResponse {
		store, ok := m.driver.(driver.ResultStore)
		if !ok {
			return storeResponse{err: errors.ErrUnsupported}
		}
		return request(m, store)
	})

	pending := slices.Clone(d.members)
	cause := gather(ctx, d, responses, awaitStragglers, func(m *member, r storeResponse) bool {
		pending = slices.DeleteFunc(pending, func(other *member) bool { return other == m })
		return e.add(m, accept(m, r)) && !slices.ContainsFunc(pending, isResponsive)
	})

	for _, refusal := range []error{errors.ErrUnsupported, driver.ErrInvalid, driver.ErrMismatch, driver.ErrHeld} {
		var refusing []*member
		for _, m := range d.members {
			if errors.Is(e.Members[m.index], refusal) {
				refusing = append(refusing, m)
			}
		}
		if len(refusing) >= d.majority {
			return refusing[0].wrap(e.Members[refusing[0].index])
		}
	}
	return e.result(cause)
}

func isResponsive(m *member) bool { return !m.unresponsive() }

// readCopies reads the result of a name from all members, of which need must respond.
func (d *Driver) readCopies(ctx context.Context, op, name string, need int) (copies, error) {
	cs := make(copies, len(d.members))
	read := d.withNodeTimeout(func(ctx context.Context, m *member, store driver.ResultStore) storeResponse {
		r, err := store.Result(ctx, name)
		m.observe(ctx, err, d.nodeTimeout(0))
		return storeResponse{[]driver.Result{r}, err}
	})
	err := d.callStores(ctx, d.newTally(op, need), read, func(m *member, r storeResponse) error {
		switch {
		case errors.Is(r.err, driver.ErrNotHeld):
			return nil
		case r.err == nil:
			cs[m.index] = &r.results[0]
		}
		return r.err
	})
	return cs, err
}

// Result reads all members, and returns the greatest result that any of them has. It does not wait for a member whose
// last request timed out. Fewer responses than a majority are an error.
func (d *Driver) Result(ctx context.Context, name string) (driver.Result, error) {
	cs, err := d.readCopies(ctx, "read a result", name, d.majority)
	if err != nil {
		return driver.Result{}, err
	}
	return cs.merge()
}

// listResultsAt lists the results of one member, for as long as that responds and the listing is wanted.
func (d *Driver) listResultsAt(wanted context.Context, m *member, store driver.ResultStore, prefix string) storeResponse {
	in, ok := m.driver.(driver.Inspector)
	if !ok {
		return storeResponse{err: errors.ErrUnsupported}
	}
	ctx, cancel := d.listingContext(wanted, in)
	defer cancel(nil)
	var out storeResponse
	for r, err := range store.ListResults(ctx, prefix) {
		if err != nil {
			out.err = cmp.Or(context.Cause(ctx), err)
			break
		}
		out.results = append(out.results, r)
	}
	return out
}

// ListResults reads all members and yields the results that Result would return, sorted by name. As with List, a member
// may take as long as its keyspace needs, provided that it keeps responding to single requests.
func (d *Driver) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return func(yield func(driver.Result, error) bool) {
		wanted, stop := context.WithCancel(ctx)
		list := func(m *member, store driver.ResultStore) storeResponse {
			return d.listResultsAt(wanted, m, store, prefix)
		}

		byName := map[string]copies{}
		var incomplete []error
		e := d.newTally("list results", d.majority)
		err := d.callStores(ctx, e, list, func(m *member, response storeResponse) error {
			for _, r := range response.results {
				if byName[r.Name] == nil {
					byName[r.Name] = make(copies, len(d.members))
				}
				byName[r.Name][m.index] = &r
			}
			if errors.Is(response.err, driverkit.ErrIncomplete) {
				incomplete = append(incomplete, m.wrap(response.err))
				return nil
			}
			return response.err
		})
		stop()
		if err != nil {
			yield(driver.Result{}, err)
			return
		}

		for _, name := range slices.Sorted(maps.Keys(byName)) {
			if !yield(byName[name].merge()) {
				return
			}
		}

		if e.OK-len(incomplete) < d.majority {
			yield(driver.Result{}, incomplete[0])
		}
	}
}

// maxCopyDelay is how much later than the others a member may have stored its copy of a result.
const maxCopyDelay = time.Second

// DeleteResult deletes r at all members, because one copy is enough for a Once to be done. It deletes nothing unless all
// members respond to a read. After a failure it can be repeated with the same r.
//
// A member that did not show r when it was read may have a copy too. That is deleted last, if it has the same value and
// no later expiry, and no other member has a newer result.
func (d *Driver) DeleteResult(ctx context.Context, r driver.Result) error {
	const op = "delete a result"
	current, err := d.readCopies(ctx, op, r.Name, len(d.members))
	if err != nil {
		return err
	}
	v, ok := d.parseVersion(r.Version)
	if !ok {
		return driver.ErrNotHeld
	}

	seen, unseen := make(copies, len(current)), make(copies, len(current))
	other := -1 // a member that has another result
	for i, c := range current {
		switch {
		case c == nil:
		case v.members[i] != "":
			seen[i] = &driver.Result{Name: r.Name, Version: v.members[i]}
		case digestOf(c.Value) == v.digest && c.Remaining <= v.remaining+maxCopyDelay:
			unseen[i] = c
		default:
			other = i
		}
	}

	deleted := 0
	for _, cs := range []copies{seen, unseen} {
		n, replaced, err := d.deleteCopies(ctx, op, cs)
		if err != nil {
			return err
		}
		deleted += n
		other = max(other, replaced)
		if replaced >= 0 {
			break
		}
	}

	switch {
	case deleted == 0:
		return driver.ErrNotHeld
	case other >= 0:
		return fmt.Errorf("redlock: %s: %d of %d members have deleted it, but member %d may have another result: "+
			"inspect the name again", op, deleted, len(d.members), other+1)
	}
	return nil
}

// deleteCopies deletes each of cs at its member. It returns how many it has deleted, and the index of a member whose copy
// was gone or replaced, or -1.
func (d *Driver) deleteCopies(ctx context.Context, op string, cs copies) (deleted, replaced int, err error) {
	replaced = -1
	remove := d.withNodeTimeout(func(ctx context.Context, m *member, store driver.ResultStore) storeResponse {
		if cs[m.index] == nil {
			return storeResponse{}
		}
		return storeResponse{err: store.DeleteResult(ctx, *cs[m.index])}
	})
	err = d.callStores(ctx, d.newTally(op, len(d.members)), remove, func(m *member, r storeResponse) error {
		switch {
		case errors.Is(r.err, driver.ErrNotHeld):
			replaced = m.index
			return nil
		case r.err == nil && cs[m.index] != nil:
			deleted++
		}
		return r.err
	})
	return deleted, replaced, err
}

// PutResult stores value at all members, and succeeds if a majority has it or a greater one.
func (d *Driver) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	if err := driverkit.CheckPut(name, keep); err != nil {
		return err
	}
	// A member that lacks the hold would accept the result, and its copy is enough for a Once to be done.
	record, err := d.Inspect(ctx, name)
	switch {
	case err != nil:
		return err
	case len(record.Holds) > 0 && record.Holds[0].Kind == driver.Once:
		return &driver.HeldError{By: record.Holds[0], Ahead: -1}
	case len(record.Holds) > 0:
		return &driver.MismatchError{Have: record.Holds[0].Kind, Want: driver.Once}
	}
	value = bytes.Clone(value) // A slow member may read it after the call has returned.
	put := d.withNodeTimeout(func(ctx context.Context, _ *member, store driver.ResultStore) storeResponse {
		return storeResponse{err: store.PutResult(ctx, name, value, keep)}
	})
	return d.callStores(ctx, d.newTally("store a result", d.majority), put,
		func(_ *member, r storeResponse) error { return r.err })
}
