package board

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// together is how many holds one script renews. It keeps the server busy for about a fifth of a millisecond.
const together = 128

// renewal is one request for several holds.
type renewal struct {
	server.Request
	of []int
}

// Renew extends holds, many with one request, and each counts when so many replicas have got it. of refuses a hold, or
// returns its keys and arguments for script, which replies "1" for each hold that was there, else "0", one after the
// other. Nothing is made again.
func (b *Board) Renew(ctx context.Context, hs []driver.Hold, script *server.Script, replicas int,
	of func(*driver.Hold) (keys, args []string, err error)) []error {
	errs := make([]error, len(hs))
	var all []*renewal
	for i := range hs {
		keys, args, err := of(&hs[i])
		if err != nil {
			errs[i] = err
			continue
		}
		// there their keys are in different slots
		if len(all) == 0 || len(all[len(all)-1].of) == together || b.s.Cluster {
			all = append(all, &renewal{Request: server.Request{Limit: time.Second, Script: script, Replicas: replicas}})
		}
		r := all[len(all)-1]
		r.Limit = max(r.Limit, hs[i].TTL)
		r.Keys, r.Args, r.of = append(r.Keys, keys...), append(r.Args, args...), append(r.of, i)
	}
	var wg sync.WaitGroup
	for i, r := range all {
		if i == len(all)-1 {
			b.send(ctx, r, hs, errs)
		} else {
			wg.Go(func() { b.send(ctx, r, hs, errs) })
		}
	}
	wg.Wait()
	return errs
}

func (b *Board) send(ctx context.Context, r *renewal, hs []driver.Hold, errs []error) {
	answer := strings.Repeat("1", len(r.of)) // unless the server says that they are gone
	a, err := b.s.Do(ctx, r.Request)
	if few, _ := errors.AsType[*server.FewError](err); err == nil || few != nil {
		if text := a.String(); len(text) == len(r.of) {
			answer = text
		} else {
			err = fmt.Errorf("redis: a renewal of %d holds was answered for %d", len(r.of), len(text))
		}
	}
	for n, i := range r.of {
		switch {
		case answer[n] != '1':
			errs[i] = driver.ErrNotHeld
		case err != nil:
			errs[i] = err
		default:
			b.renewed(hs[i].ID, hs[i].TTL)
		}
	}
}

// renewed says that a hold goes on for ttl.
func (b *Board) renewed(id string, ttl time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if h, ok := b.holds[id]; ok && ttl > looking { // else it was only looked at
		h.Until = after(ttl)
		b.holds[id] = h
	}
}

// Attach takes over a hold that another process got.
func (b *Board) Attach(ctx context.Context, r *driver.Request) (driver.Grant, error) {
	if err := r.Check(); err != nil {
		return driver.Grant{}, err
	}
	b.s.Await(ctx, b.Channel(r.ID)) // so that no end of the hold is missed
	sent := driver.Now()
	if err := b.renew(ctx, []driver.Hold{r.Hold})[0]; err != nil {
		return driver.Grant{}, err
	}
	b.Hold(r.ID, HoldOf(r))
	return driver.Grant{Sent: sent, TTL: r.TTL, Token: r.Token, Span: 1}, nil
}

// Raise lets later tokens begin above token, if the hold is there. Of script it wants 1, 0 if the hold is not there, or
// -1.
func (b *Board) Raise(ctx context.Context, ttl time.Duration, token int64, script *server.Script, keys []string,
	args ...string) error {
	if token < 1 {
		return server.Invalid("a token is above 0, not %d", token)
	}
	a, err := b.s.Do(ctx, server.Request{Limit: max(ttl, time.Second), Script: script, Keys: keys,
		Args: append(args, server.Number(token))})
	switch {
	case err != nil:
		return err
	case a.Int() == -1:
		return server.Invalid("the token %d is more than ten years ahead of the server's clock", token)
	case a.Int() != 1:
		return driver.ErrNotHeld
	}
	return nil
}
