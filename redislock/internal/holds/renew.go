package holds

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// renewal is one request, for one hold or several.
type renewal struct {
	server.Request
	indexes []int // of its holds in the call of Renew
}

// Renew extends holds. A hold that is gone is not created again: its error is driver.ErrNotHeld.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	errs := make([]error, len(hs))
	perRequest := d.renewalsPerRequest(ctx, len(hs))
	var all []*renewal
	for i, h := range hs {
		errs[i] = d.layout.Check(h)
		if errs[i] != nil {
			continue
		}
		if len(all) == 0 || all[len(all)-1].Names == perRequest {
			all = append(all, &renewal{Request: server.Request{Priority: server.Renewal, Replicate: true}})
		}
		all[len(all)-1].add(i, h.TTL, d.layout.Renew(&h))
	}
	// All are sent at once, so that a silent node delays no other.
	task.Each(all, len(all), func(_ int, r *renewal) { d.sendRenewal(ctx, r, hs, errs) })
	return errs
}

// add appends the request of the hold with that index.
func (r *renewal) add(index int, ttl time.Duration, one server.Request) {
	r.Script = one.Script // A layout has one script for all renewals.
	r.Timeout = max(r.Timeout, ttl, time.Second)
	r.Keys = append(r.Keys, one.Keys...)
	r.Args = append(r.Args, one.Args...)
	r.Names++
	r.indexes = append(r.indexes, index)
}

// sendRenewal sends r, and stores the result for each of its holds in errs.
func (d *Driver) sendRenewal(ctx context.Context, r *renewal, hs []driver.Hold, errs []error) {
	response, err := d.server.Do(ctx, r.Request)
	if r.Names > 1 && server.RefusedTogether(err) {
		task.Each(r.indexes, r.Names, func(_, i int) { errs[i] = d.Renew(ctx, hs[i:i+1])[0] })
		return
	}
	found := response.String() // a digit for each hold
	for n, i := range r.indexes {
		switch {
		case len(found) != r.Names:
			errs[i] = cmp.Or(err, fmt.Errorf("redis: %d results for %d renewals", len(found), r.Names))
		case found[n] != '1':
			errs[i] = driver.ErrNotHeld
		case err != nil: // Too few replicas have confirmed it.
			errs[i] = err
		default:
			d.dispatcher.renewed(hs[i].ID, hs[i].TTL)
		}
	}
}
