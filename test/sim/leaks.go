package sim

import (
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/workload"
)

const (
	// idleTime is how long clients may keep connections and retry cleanups after their last TTL.
	idleTime = 40 * time.Second
	// quietTime is for how long idle clients must then send nothing.
	quietTime = 10 * time.Second
)

// expiring is a server whose entries all go away without the help of a client.
type expiring interface {
	// permanent describes an entry that never will, or returns "".
	permanent() string
}

// findLeaks checks what the callers cannot see. The clients are open, and have nothing left to do.
func (w *world) findLeaks() []workload.Violation {
	var leaks []workload.Violation
	report := func(check, format string, args ...any) {
		leaks = append(leaks, workload.Violation{Check: check, Text: fmt.Sprintf(format, args...)})
	}
	ctx := w.runner.Context()
	if !task.Sleep(ctx, 2*w.program.MaxTTL()+idleTime) {
		return nil
	}
	w.runner.Logf("the clients should be idle")
	var before, after int
	w.update(func() { before = w.requests })
	task.Sleep(ctx, quietTime)
	w.update(func() { after = w.requests })
	redis, _ := w.servers[0].(*redisServer)
	cleansUp := is[*recordServer](w.servers[0]) || redis != nil && redis.Cache // in the background
	if after > before && !cleansUp {
		report("request-leak", "idle clients sent %d requests in %v", after-before, quietTime)
	}

	for _, l := range w.ledgers {
		if l.process.Exit == "" && l.leak() != "" {
			report("client-leak", "%v is idle, and has %s", l.process, l.leak())
		}
	}
	for _, l := range w.links {
		var open int
		w.update(func() { open = len(l.streams) })
		if open > 0 && !l.process.Crashed() {
			report("subscription-leak", "%v is idle, and has %d subscriptions at server %d", l.process, open, l.server)
		}
	}
	for i, s := range w.servers {
		if s, ok := s.(expiring); ok && s.permanent() != "" {
			report("entry-leak", "at server %d, %s", i, s.permanent())
		}
	}
	return leaks
}
