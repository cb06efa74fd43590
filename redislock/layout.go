package redislock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/holds"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// layout is pawl's own or Redisson's, as a holds.Layout. It makes requests of what the table in kinds.go says.
type layout struct {
	java    bool // it is Redisson's
	cluster bool
	opts    Options
	people  *people
}

// form returns what a kind is made of here.
func (l *layout) form(k driver.Kind) *form {
	if f := javaForms[k]; l.java && f != nil {
		return f
	}
	return ownForms[k]
}

func (l *layout) name(k driver.Kind, n string) name {
	switch {
	case !l.java:
		return ownName(l.opts.Prefix, n)
	case javaForms[k] == nil: // where New has it, too
		return ownName(ownPrefix, l.opts.Prefix+n)
	}
	return javaName(l.opts.Prefix + n)
}

// keys returns those of a hold's scripts.
func (l *layout) keys(h driver.Hold) []string {
	n := l.name(h.Kind, h.Name)
	keys := l.form(h.Kind).keys(n, h.ID)
	if l.fenced(h.Kind) {
		keys = append(keys, "redisson_lock_token:"+n.tag())
	}
	return keys
}

func (l *layout) fenced(k driver.Kind) bool { return l.opts.Fenced && k.Family() == driver.Exclusive }

// maxPermits is how many permits of Redisson's a hold may have: its layout keeps an entry for each.
const maxPermits = 256

// Check refuses what cannot be in this store.
func (l *layout) Check(h driver.Hold) error {
	switch {
	case l.form(h.Kind) == nil:
		return fmt.Errorf("redislock: kind %d: %w", h.Kind, errors.ErrUnsupported)
	case !l.java && !l.cluster: // any name will do
		return nil
	}
	switch n := l.name(h.Kind, h.Name); {
	case n.main != "" && h.Kind == driver.Permits && h.Permits > maxPermits:
		return invalid("%d permits for one hold are more than Redisson's layout carries well; at most %d, or use New",
			h.Permits, maxPermits)
	case derived(n.main):
		return invalid("key %q is how Redisson or pawl name what belongs to another lock; "+
			"choose another name or a Prefix", n.main)
	case l.cluster && !server.OneSlot(cmp.Or(n.main, n.own)):
		return invalid("the keys of %q would be on different nodes of a Redis Cluster, because of its braces", h.Name)
	}
	return nil
}

func (l *layout) Span(r *driver.Request, want int) (span int, line string) {
	switch {
	case l.fenced(r.Kind) || r.Kind.Shared(): // Redisson counts one by one, and nobody hands on a share
		return 1, ""
	case want > 1 && r.Kind == driver.Exclusive:
		line = l.name(r.Kind, r.Name).own + ":line"
	}
	return want, line
}

func (l *layout) Take(r *driver.Request, span int) server.Request {
	l.people.here(r.ID, &r.Who)
	f, wait := l.form(r.Kind), ""
	if r.Wait {
		wait = millis(f.alive(r.TTL)) + f.order
	}
	args := append([]string{r.ID, millis(r.TTL), wait}, f.taking(r, span)...)
	return server.Request{Script: f.take, Keys: l.keys(r.Hold), Args: args}
}

func (l *layout) End(e holds.Ending) server.Request {
	if e.Last == 0 || l.fenced(e.Kind) { // the counter is Redisson's
		e.Last = e.Token
	}
	f := l.form(e.Kind)
	args := append([]string{e.ID, number(e.Token)}, f.ending(e)...)
	return server.Request{Script: f.end, Keys: l.keys(e.Hold), Args: args}
}

func (l *layout) Renew(h *driver.Hold) server.Request {
	l.people.here(h.ID, nil)
	f, all := l.form(h.Kind), l.keys(*h)
	r := server.Request{Script: renew, Args: []string{f.word, h.ID + f.field, millis(max(h.TTL, 1))}}
	for _, k := range f.renewed {
		r.Keys = append(r.Keys, all[k])
	}
	if f.word == "permits" {
		names := permitNames(h.ID, held(h))
		r.Args = append(append(r.Args, strconv.Itoa(len(names))), names...)
	}
	return r
}

func (l *layout) Raise(h driver.Hold) (server.Request, error) {
	if err := l.Check(h); err != nil {
		return server.Request{}, err
	}
	f, all := l.form(h.Kind), l.keys(h)
	keys, field, word := []string{all[0], all[2]}, h.ID+f.field, f.word
	if f.raised > 0 {
		keys = append(keys, all[f.raised])
	}
	switch {
	case word == "permits":
		field = permitNames(h.ID, 1)[0]
	case l.fenced(h.Kind):
		keys, word = append(keys, all[len(all)-1]), "fenced"
	}
	return server.Request{Script: raise, Keys: keys, Args: []string{field, word}}, nil
}

func (l *layout) Waiting(r *driver.Request) holds.Waiting {
	w := holds.Waiting{Alive: l.form(r.Kind).alive(r.TTL), Sharded: true}
	if n := l.name(r.Kind, r.Name); n.main != "" { // Redisson's clients know nothing of pawl's line
		w.Channels = []string{javaChannel(n, r.Kind, r.ID), watchChannel(n.main)}
	}
	return w
}

// watchChannel returns where news of a lock is told to those who watch. Scripts know pawl's listeners by it.
func watchChannel(lock string) string { return ownPrefix + "watch:" + lock }

func (l *layout) Holder(ctx context.Context, r *driver.Request, owner string) driver.HeldBy {
	h := driver.Hold{Kind: r.Kind.Family(), Name: r.Name, ID: owner, Permits: 1}
	if id, ok := strings.CutSuffix(owner, ":write"); ok && h.Kind == driver.Read {
		h.Kind, h.ID = driver.Write, id
	}
	return driver.HeldBy{Hold: h, Who: l.people.who(ctx, h.ID)}
}
