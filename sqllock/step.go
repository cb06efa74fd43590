package sqllock

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/state"
)

// A step reads records without any lock, has requests change them in memory, and writes those back whose row is still
// the same version (optimistic locking, Kung and Robinson 1981). So it is a read and a write of one statement, nothing
// is locked between them, and no isolation level or pooler matters. Where the driver knows the row already, it does not
// read it: see [known]. A row that somebody else has locked is left alone and tried again, so that it delays no other.
//
// Every version has a random number of its own. A request that arrives late finds another version than it was made for,
// and does nothing: that is why Leave writes a new version after an unknown outcome, even if nothing else is to be
// changed.
type step struct {
	state.Step
	d       *Driver
	ctx     context.Context
	records map[string]*record // by stored name
	living  map[string]bool    // the waiting processes that live; nil: not known
}

// write is a new version of a row.
type write struct {
	record
	was int64 // the version before; 0: there was no row
}

// longestStatement is how long a statement may take. A connection that is silent for longer is given up.
const longestStatement = 5 * time.Second

// try runs requests, and returns those whose record was changed by others in the meantime. An error counts for all of
// them.
func (d *Driver) try(ctx context.Context, ops []*op) (again []*op, err error) {
	var names []string
	for _, o := range ops {
		names = append(names, o.name)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	guess := d.known.guess(names)
	seen := guess
	if len(ops) == 1 && ops[0].grab != nil {
		var done bool
		if done, seen, err = ops[0].grab(ctx); done || err != nil {
			return nil, err
		}
		guess = nil
	}
	for {
		if seen == nil {
			if seen, err = d.load(ctx, names); err != nil {
				return nil, notDone(err)
			}
			if guess != nil && seen.rev(names[0]) != guess.rev(names[0]) {
				d.known.shun(names[0], time.Now().Add(shyFor)) // others use it as well
			}
		}
		var sure bool
		if again, seen, sure, err = d.on(ctx, ops, names, seen); sure || err != nil {
			return again, err
		}
	}
}

// on runs requests on what was read of their names, or is guessed. If a guess was wrong, nothing was done, and sure is
// false; found is then what is there instead, if the server has said so.
func (d *Driver) on(ctx context.Context, ops []*op, names []string, seen *sight) (again []*op, found *sight, sure bool,
	err error) {
	s := &step{d: d, ctx: ctx, records: make(map[string]*record)}
	s.Step = state.Step{Moment: seen.Moment, Floor: seen.floor, Process: d.process, NoHoldNotifications: d.kind != PostgreSQL}
	for _, name := range names {
		if s.records[name] = seen.records[name]; s.records[name] == nil {
			// No number that a deleted row of the name had is larger than the floor, and the new row remembers it.
			s.records[name] = &record{Record: state.Record{Name: name, Last: seen.floor}}
		}
	}
	guess := seen.window()
	for _, o := range ops {
		if err := s.run(o); errors.Is(err, state.ErrLivenessUnknown) {
			return nil, nil, false, nil
		} else if err != nil {
			return nil, nil, true, notDone(err)
		}
	}
	var writes []write
	for _, name := range names {
		if r := s.records[name]; r.Changed {
			writes = append(writes, r.write(s.Now))
		}
	}
	if len(writes) == 0 {
		return nil, nil, guess == (window{}), nil // only a write shows that a guess was right
	}
	stale, found, err := d.save(ctx, writes, guess)
	if err != nil || guess != (window{}) && len(stale) > 0 {
		return nil, found, err != nil, err
	}
	for _, o := range ops {
		if stale[o.name] {
			again = append(again, o)
		}
	}
	return again, nil, true, nil
}

// run runs one request. An error of the database, as opposed to an answer to the request, ends the step.
func (s *step) run(o *op) error {
	r := s.records[o.name]
	r.SkipFlush = false // unless this request says so again
	err := o.run(s, r)
	if errors.Is(err, state.ErrLivenessUnknown) {
		if s.Slack != 0 {
			return err // a guess is not worth a question
		}
		if s.living, err = s.d.living(s.ctx, s.records); err != nil {
			return err
		}
		s.Alive = func(process string) bool { return process == s.d.process || s.living[process] }
		err = o.run(s, r)
	}
	if failed(err) {
		return err
	}
	o.err, o.read = err, o.reads && s.Slack == 0
	return nil
}

// save writes rows, and says which of the names had another version by then. found is what is there instead, if the
// server has said so.
func (d *Driver) save(ctx context.Context, writes []write, guess window) (stale map[string]bool, found *sight,
	err error) {
	sent := time.Now()
	written, found, err := d.sql.save(ctx, writes, guess)
	if err != nil {
		d.known.forget(writes)
		return nil, nil, notWritten(err)
	}
	took := time.Since(sent)
	d.known.saw(found, sent)
	d.sweeper.start() // not by those who only read
	stale = make(map[string]bool)
	for _, w := range writes {
		if written[string(w.key())] {
			d.known.wrote(w, took)
			d.waker.hear(w.Notifications)
		} else {
			stale[w.Name] = true
		}
	}
	return stale, found, nil
}

// write returns what a record is to be in the database.
func (r *record) write(now int64) write {
	w := write{*r, r.rev}
	w.rev, w.written = 1+rand.Int64N(1<<62), now
	return w
}

// A driver with places in line says again and again that it is alive. Without a word for its life it is dead to the
// others, and its places with it. A life is as long as the shortest hold that the driver waits for, within these
// bounds: so a line of the dead keeps a name from others for no longer than one dead holder does.
const shortestLife, longestLife = 2 * time.Second, 10 * time.Second

// beat says that this driver is alive, if that is due.
func (d *Driver) beat(ctx context.Context) error {
	life := d.waker.life() + 4*d.known.trip()
	d.mu.Lock()
	due := time.Since(d.beaten) >= life/8 || life < d.beatFor
	d.mu.Unlock()
	if !due {
		return nil
	}
	now := time.Now()
	if err := d.sql.beat(ctx, d.process, life); err != nil {
		return failure{err}
	}
	d.mu.Lock()
	d.beaten, d.beatFor = now, life
	d.mu.Unlock()
	return nil
}

// living returns which of the waiting processes live. This one is not asked about if it has said so lately.
func (d *Driver) living(ctx context.Context, records map[string]*record) (map[string]bool, error) {
	d.mu.Lock()
	lately := time.Since(d.beaten) < d.beatFor/2
	d.mu.Unlock()
	out := make(map[string]bool)
	for _, r := range records {
		for _, w := range r.Queue {
			out[w.Process] = w.Process == d.process && lately
		}
	}
	list := slices.DeleteFunc(slices.Collect(maps.Keys(out)), func(p string) bool { return out[p] })
	if len(list) == 0 {
		return out, nil
	}
	rows, err := d.sql.living(ctx, list)
	err = scanAll(rows, err, func(scan func(...any) error) error {
		var id string
		err := scan(&id)
		out[id] = true
		return err
	})
	return out, err
}
