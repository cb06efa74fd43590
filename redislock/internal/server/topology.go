package server

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// topology is the evidence that one server holds all keys. Only then may several names share a script: a proxy sends
// a script to the server of its first key.
type topology struct {
	mu      sync.Mutex // held during a probe
	single  atomic.Bool
	checked atomic.Int64 // in Unix seconds
}

// Merges reports whether several names may share a script. It blocks while it probes the server.
func (s *Server) Merges(ctx context.Context) bool {
	t := &s.topology
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.Cluster || s.Life.Bad != nil || time.Now().Unix()-t.checked.Load() < 30 {
		return t.single.Load()
	}
	const identify = `local info = redis.call('INFO', 'server')
return string.find(info, '_mode:standalone') and string.match(info, 'run_id:(%w+)') or ''`
	cmds := make([]wire.Command, 32)
	for i := range cmds {
		cmds[i] = wire.Command{Name: "EVAL", Script: identify, Keys: []string{"pawl:probe:{" + strconv.Itoa(i) + "}"}}
	}
	s.redis.Send(ctx, time.Now().Add(pipelineLimit), cmds)
	single := true
	for _, cmd := range cmds {
		single = single && cmd.Err == nil && cmd.Reply.String() != "" && cmd.Reply.String() == cmds[0].Reply.String()
	}
	t.single.Store(single)
	t.checked.Store(time.Now().Unix())
	return single
}
