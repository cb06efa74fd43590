package goredis

import (
	"context"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// subscription is one subscribing connection. go-redis would make it again by itself when it is lost, and nobody would
// know what was missed meanwhile, so that it is given up then.
type subscription struct {
	*redis.PubSub
	lost chan error
	on   chan struct{} // the server has confirmed a channel
	wg   sync.WaitGroup
}

func (c *client) Listen(l wire.Listener) wire.Subscription {
	s := &subscription{PubSub: c.listen.Subscribe(context.Background()), lost: make(chan error, 1),
		on: make(chan struct{}, 1)}
	s.wg.Go(func() { s.lost <- read(s.PubSub, l, s.on) })
	return s
}

// read passes on what comes by ps, until it fails or its slot has moved.
func read(ps *redis.PubSub, l wire.Listener, on chan<- struct{}) error {
	for {
		msg, err := ps.Receive(context.Background())
		if err != nil {
			return problem(err)
		}
		switch m := msg.(type) {
		case *redis.Subscription:
			if m.Kind == "sunsubscribe" {
				return nil
			} else if m.Kind != "unsubscribe" {
				task.Wake(on)
				l.On(m.Channel)
			}
		case *redis.Message:
			l.Message(m.Channel, m.Payload)
		}
	}
}

func (s *subscription) Subscribe(ctx context.Context, channels ...string) error {
	if err := s.PubSub.Subscribe(ctx, channels...); err != nil {
		return problem(err)
	}
	select {
	case <-s.on:
		return nil
	case err := <-s.lost:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *subscription) Unsubscribe(ctx context.Context, channels ...string) error {
	return problem(s.PubSub.Unsubscribe(ctx, channels...))
}

func (s *subscription) Lost() <-chan error { return s.lost }

func (s *subscription) Close() {
	s.PubSub.Close()
	s.wg.Wait()
}

// ListenShard takes a connection of its own for the channel: go-redis has them by channel.
func (c *client) ListenShard(ctx context.Context, channel string, l wire.Listener) error {
	ps := c.cluster.SSubscribe(ctx, channel)
	defer ps.Close()
	defer context.AfterFunc(ctx, func() { ps.Close() })()
	defer c.cluster.ReloadState(context.Background()) // the slot may be elsewhere
	return read(ps, l, nil)
}
