package server

import (
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file recognizes Kvrocks, Garnet and miniredis, and checks the ways in which they differ from Redis before a lock
// depends on them.

// product is a server that speaks the protocol of Redis, but is known to differ in what locks depend on.
type product uint8

const (
	likeRedis product = iota // also any unknown server, and one that refuses INFO
	kvrocks
	garnet
	miniredis // for tests: its FastForward would end no backup
)

func productOf(info map[string]string) product {
	switch {
	case info["kvrocks_version"] != "":
		return kvrocks
	case info["garnet_version"] != "":
		return garnet
	case len(info) <= 3 && info["connected_clients"]+info["total_commands_processed"] != "": // It reports no more than that.
		return miniredis
	}
	return likeRedis
}

var errNoMessages = errors.New("the server is Kvrocks, whose messages are not valid RESP3")

// checkMessages returns an error if the client must not subscribe, or if that is not known yet. rueidis panics at a
// message that is not valid.
func (s *Server) checkMessages() error {
	// A cluster is probed by Open or by its first request, since the node of the probe's own key may be down.
	if s.topology.found.Load() == nil && !s.Cluster {
		if err := s.awaitProbe(s.Life, s.probeKey()); err != nil {
			return err
		}
	}
	if f := s.topology.found.Load(); f != nil && f.product == kvrocks {
		return errNoMessages
	}
	return nil
}

var overlapScript = Load(common, "overlap")

// requireAtomicScripts runs two scripts on one key at the same time, and fails if one sees the other's write. Garnet
// allows that by default, and reports its mode neither in INFO nor in CONFIG.
func (s *Server) requireAtomicScripts(deadline time.Time) error {
	// The first round may spend its time on opening the connections. A later probe need not repeat the test.
	for range 2 {
		decided := s.topology.found.Load() != nil || s.topology.notAtomic.Load()
		if decided {
			break
		}

		errs := make([]error, 2)
		task.Each([]string{"a", "b"}, 2, func(i int, value string) {
			r := Request{Script: overlapScript, Keys: []string{s.probeKey()}, Args: []string{value},
				Priority: Renewal, eval: true, pipeline: true} // each on a connection of its own
			var reply Response
			reply, errs[i] = s.send(s.Life, &r, deadline)
			if reply.Int() == 1 {
				s.topology.notAtomic.Store(true)
			}
		})
		if err := errors.Join(errs...); err != nil && !errors.Is(err, driver.ErrDenied) {
			return fmt.Errorf("checking that scripts are atomic: %w", err)
		}
	}

	if s.topology.notAtomic.Load() {
		return Invalid("the server runs scripts concurrently, so it would grant a lock twice: " +
			"start Garnet with --lua-transaction-mode")
	}
	return nil
}
