package redismodel

import (
	"slices"
	"strings"
)

// Subscription is the server's side of a connection for messages. Its functions are called with the server locked, and
// must not block.
type Subscription struct {
	OnMessage func(channel, payload string)
	OnDrop    func() // the server has closed the connection

	channels []string
}

// Subscribe adds channels to sub.
func (s *Server) Subscribe(sub *Subscription, channels []string) {
	s.update(func() {
		if !slices.Contains(s.subscriptions, sub) {
			s.subscriptions = append(s.subscriptions, sub)
		}
		sub.channels = append(sub.channels, channels...)
	})
}

// Disconnect ends sub.
func (s *Server) Disconnect(sub *Subscription) {
	s.update(func() {
		s.subscriptions = slices.DeleteFunc(s.subscriptions, func(other *Subscription) bool { return other == sub })
	})
}

func (s *Server) subscribers(channel string) []*Subscription {
	return slices.DeleteFunc(slices.Clone(s.subscriptions), func(sub *Subscription) bool {
		return !slices.Contains(sub.channels, channel)
	})
}

func publish(s *Server, args []string) any {
	subscribers := s.subscribers(args[0])
	for _, sub := range subscribers {
		sub.OnMessage(args[0], args[1])
	}
	return int64(len(subscribers))
}

func pubsub(s *Server, args []string) any {
	reply := []any{}
	for _, channel := range args[1:] {
		switch strings.ToUpper(args[0]) {
		case "NUMSUB":
			reply = append(reply, channel, int64(len(s.subscribers(channel))))
		case "SHARDNUMSUB": // only clients of a cluster use sharded channels
			reply = append(reply, channel, int64(0))
		default:
			s.unsupported("PUBSUB", args)
		}
	}
	return reply
}
