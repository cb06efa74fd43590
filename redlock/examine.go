package redlock

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/checkup"
	"github.com/pawl-lock/pawl/internal/task"
)

var _ driver.Examiner = (*Driver)(nil)

// Examine is driver.Examiner: what Warnings finds, and what the members find about themselves. What a quorum outlives,
// a member that forgets or is replaced, Warnings alone judges.
func (d *Driver) Examine(ctx context.Context, ttl time.Duration) []driver.Finding {
	var l checkup.List
	for _, w := range d.Warnings(ctx) {
		l.Warn("quorum", "give each member a host and a disk of its own, and no replicas", "%s", w)
	}
	if len(l) == 0 {
		l.Fine("quorum", "the %d members are independent", len(d.members))
	}
	all := make([][]driver.Finding, len(d.members))
	task.Each(d.members, len(all), func(i int, m *member) {
		if e, ok := m.d.(driver.Examiner); ok {
			all[i] = e.Examine(ctx, ttl)
		}
	})
	for i, fs := range all {
		for _, f := range fs {
			if !slices.Contains([]string{"persistence", "replicas"}, f.Check) {
				f.Check = fmt.Sprintf("%s of member %d", f.Check, i+1)
				l = append(l, f)
			}
		}
	}
	return l
}

// surveyLimit is how long Warnings waits for the members.
const surveyLimit = 3 * time.Second

// Warnings asks the members, for three seconds at most, and lists what makes the quorum weaker than it looks, as whole
// sentences for an operator: members that share a host, that have replicas, that keep too little on disk, or that do
// not answer. Members that cannot tell (driver.Surveyed) are not judged. nil: nothing was found, or the driver was
// closed.
func (d *Driver) Warnings(ctx context.Context) []string {
	if err := d.Check(); err != nil {
		return []string{err.Error()}
	}
	ctx, stop := d.life.Bound(ctx, surveyLimit)
	defer stop()
	type self struct {
		driver.Survey
		addrs []string
		err   error
	}
	said := make([]self, len(d.members))
	task.Each(d.members, len(said), func(i int, m *member) {
		a := &said[i]
		if s, ok := m.d.(driver.Surveyed); ok {
			a.Survey, a.err = s.Survey(ctx)
		}
		if a.Host != "" {
			addrs, _ := net.DefaultResolver.LookupHost(ctx, a.Host)
			a.addrs = append(addrs, a.Host)
		}
	})
	if d.life.Err() != nil {
		return nil
	}
	var out []string
	say := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	for i, a := range said {
		n := i + 1
		switch {
		case errors.Is(a.err, errors.ErrUnsupported), errors.Is(a.err, driver.ErrClosed):
			continue
		case a.err != nil:
			say("member %d could not be asked about itself: %v", n, a.err)
			continue
		}
		for j, b := range said[:i] {
			if slices.ContainsFunc(a.addrs, func(addr string) bool { return slices.Contains(b.addrs, addr) }) {
				say("members %d and %d are on one host (%s) and fail together: put each on a host of its own", j+1, n,
					a.Host)
				break
			}
		}
		if a.Replicas > 0 {
			say("member %d has replicas (%d): a fail-over to one that lags forgets a vote, and two may hold one name; "+
				"use servers without replicas", n, a.Replicas)
		}
		switch {
		case d.opts.Durable && (a.Keeps == driver.KeepsNothing || a.Keeps == driver.KeepsMost):
			say("Options.Durable is set, but member %d does not sync every write to disk (Redis: appendonly yes, "+
				"appendfsync always): after a crash it may vote a second time", n)
		case a.Keeps == driver.KeepsNothing:
			say("member %d keeps nothing on disk: after a restart it does not vote for %v, and tokens rest on the "+
				"other members", n, d.opts.MaxTTL)
		}
	}
	return out
}
