package dial

import (
	"context"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// subscriber is a wire.Subscriber over a dedicated connection.
type subscriber struct {
	conn    rueidis.DedicatedClient
	sharded bool
	lost    chan error
}

func (c *client) Subscriber(h wire.Handler, sharded bool) wire.Subscriber {
	conn, _ := c.Dedicate()
	s := &subscriber{conn: conn, sharded: sharded, lost: make(chan error, 1)}
	closed := conn.SetPubSubHooks(rueidis.PubSubHooks{
		OnMessage: func(m rueidis.PubSubMessage) { h.Message(m.Channel, m.Message) },
		OnSubscription: func(e rueidis.PubSubSubscription) {
			switch e.Kind {
			case "subscribe", "ssubscribe":
				h.Subscribed(e.Channel)
			case "sunsubscribe": // the slot has migrated
				s.fail(nil)
			}
		},
	})
	go func() { s.fail(<-closed) }() // until Close
	return s
}

func (s *subscriber) fail(err error) {
	select {
	case s.lost <- err:
	default:
	}
}

func (s *subscriber) Subscribe(ctx context.Context, channels ...string) error {
	if s.sharded {
		return classify(s.conn.Do(ctx, s.conn.B().Ssubscribe().Channel(channels...).Build()).Error())
	}
	return classify(s.conn.Do(ctx, s.conn.B().Subscribe().Channel(channels...).Build()).Error())
}

func (s *subscriber) Lost() <-chan error { return s.lost }
func (s *subscriber) Close()             { s.conn.Close() }
