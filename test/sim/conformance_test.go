package sim

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/internal/tests/workload"
	"github.com/pawl-lock/pawl/redislock"
)

// The real drivers pass the conformance suite on the model of Redis, as they do on a real server.
func TestRedisModelConforms(t *testing.T) {
	defer collectInBackground()()
	locks, jobs := testkit.AllKinds[:5], testkit.AllKinds[5:]
	for name, c := range map[string]struct {
		layout  layout
		options []string
		harness drivertest.Harness
	}{
		"own":           {ownLayout, nil, drivertest.Harness{Kinds: testkit.AllKinds, WriterFirst: true, Wanted: true}},
		"redisson":      {redissonLayout, nil, drivertest.Harness{Kinds: locks, WriterFirst: true, Wanted: true}},
		"redisson jobs": {redissonLayout, nil, drivertest.Harness{Kinds: jobs}},
		"plain":         {plainLayout, []string{fenced}, drivertest.Harness{Kinds: []driver.Kind{driver.Exclusive}}},
	} {
		t.Run(name, func(t *testing.T) {
			h := c.harness
			h.Bubble = synctest.Test
			h.Slack = time.Second
			h.Open = opener(c.layout, c.options, h.Kinds)
			drivertest.Run(t, h)
		})
	}
}

// opener returns a drivertest.Harness.Open that gives each case a server of its own, without latency.
func opener(layout layout, options []string, kinds []driver.Kind) func(testing.TB) driver.Driver {
	var mu sync.Mutex
	worlds := map[testing.TB]*world{}
	return func(t testing.TB) driver.Driver {
		mu.Lock()
		defer mu.Unlock()
		w := worlds[t]
		if w == nil {
			w = &world{program: &workload.Program{Servers: 1, Options: options}}
			w.backend = &backend{newServer: redisWith(layout), traits: redisTraits}
			w.startServers()
			w.newRunner()
			w.servers[0].(*redisServer).OnProblem = func(text string) { t.Error(text) }
			worlds[t] = w
		}
		d := w.connect(w.runner.NewProcess(0))
		if layout == redissonLayout {
			return onlyKinds{d.(*redislock.Driver), kinds}
		}
		return d
	}
}

// onlyKinds hides the other kinds of a driver. In Redisson's layout, locks and jobs do not exclude each other.
type onlyKinds struct {
	*redislock.Driver
	kinds []driver.Kind
}

func (d onlyKinds) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if !slices.Contains(d.kinds, r.Kind) {
		return nil, errors.ErrUnsupported
	}
	return d.Driver.Enter(ctx, r)
}
