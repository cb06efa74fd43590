package session

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

// memberTimeout bounds each step of a request for a member's status.
const memberTimeout = 2 * time.Second

// Member is one address of the session's servers.
type Member struct {
	Addr string // "ip:port", or "name:port" if the name cannot be resolved
	Mode string // such as "standalone", "leader" or "follower"; empty if the server does not say

	server string // its address in the URL
}

// Members resolves the session's servers, and requests the mode of each address. It returns nil if there is only one
// address.
func (s *Session) Members(ctx context.Context) []Member {
	t := s.transport
	resolved := make([][]Member, len(t.servers))
	task.Each(t.servers, MaxInFlight, func(i int, server string) {
		ctx, cancel := context.WithTimeout(ctx, memberTimeout)
		defer cancel()
		name, port, _ := net.SplitHostPort(server)
		ips, err := t.lookup(ctx, name)
		if err != nil {
			ips = []string{name}
		}
		for _, ip := range ips {
			resolved[i] = append(resolved[i], Member{Addr: net.JoinHostPort(ip, port), server: server})
		}
	})
	members := slices.Concat(resolved...)
	if len(members) < 2 {
		return nil
	}

	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Addr, b.Addr) })
	task.Each(members, MaxInFlight, func(i int, m Member) { members[i].Mode = s.statusField(ctx, m, "Mode") })
	return members
}

// Distinct reports whether two members are known to be different servers, and not two addresses of one.
//
// A status has no identity, but it has the number of requests that the server has received, these included. On one
// server that does not fall. Three requests to b let it overtake a, if both servers began with the same number.
func (s *Session) Distinct(ctx context.Context, a, b Member) bool {
	var counts []int64
	for _, m := range []Member{a, b, b, b, a} {
		if n, err := strconv.ParseInt(s.statusField(ctx, m, "Received"), 10, 64); err == nil {
			counts = append(counts, n)
		}
	}
	return !slices.IsSorted(counts)
}

// statusField requests the status of m and returns one of its values, or "" if that fails.
func (s *Session) statusField(ctx context.Context, m Member, name string) string {
	status, _ := s.transport.status(ctx, m.server, m.Addr, memberTimeout)
	_, value, _ := strings.Cut(status, "\n"+name+": ")
	value, _, complete := strings.Cut(value, "\n")
	if !complete {
		return ""
	}
	return value
}
