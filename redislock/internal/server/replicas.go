package server

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// FewError says that a request was carried out, but that too few replicas have got it. It comes with the answer.
type FewError struct{ Have, Want int }

func (e *FewError) Error() string {
	return fmt.Sprintf("redis: only %d of %d replicas confirmed it in time (Options.Replicas)", e.Have, e.Want)
}

// confirmed sends a request that counts only when replicas have got what it changed: WAIT, on the connection that
// asked. They have a tenth of the limit for it, at least 50 ms and at most a second, and half of the time until ctx
// ends.
func (s *Server) confirmed(ctx context.Context, r Request) (Answer, error) {
	if now := driver.Now(); !s.Cluster && now.Sub(driver.Instant(s.waited.Swap(int64(now)))) > time.Second {
		s.Do(ctx, Request{Limit: r.Limit, Args: []string{"PING"}}) // a WAIT would hide that connections died meanwhile
	}
	var few *FewError
	c := &call{Request: r, done: make(chan struct{}, 1)}
	end := time.Now().Add(min(r.Limit, maxLimit))
	s.Life.Go(func() {
		patience := min(max(r.Limit/10, 50*time.Millisecond), time.Second)
		if d, ok := ctx.Deadline(); ok { // so that the answer is heard
			patience = min(patience, max(time.Until(d)/2, time.Millisecond))
		}
		wait := wire.Command{Name: "WAIT", Args: []string{strconv.Itoa(r.Replicas), Millis(patience)}}
		var cmds []wire.Command
		for _, whole := range []bool{false, true} {
			cmds = []wire.Command{s.command(whole, c), wait}
			s.redis.Apart(r.Keys[0], end.Add(patience), cmds)
			if !noScript(cmds[0].Err) {
				break
			}
		}
		err := cmp.Or(cmds[0].Err, cmds[1].Err) // without an answer to WAIT nobody knows
		if have := int(cmds[1].Reply.Int()); err == nil && have < r.Replicas {
			few = &FewError{have, r.Replicas}
		} else if lost(translate(err)) { // the client asks again: a WAIT counts only on the connection that wrote
			s.sweep()
		}
		hand([]*call{c}, cmds[0].Reply, err)
	})
	msg, err := s.wait(ctx, c, end.Add(time.Second))
	if err == nil && few != nil {
		err = few
	}
	return Answer{Reply: msg}, err
}
