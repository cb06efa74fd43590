package compat

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// TestGuards checks that the latest release and the working tree each read the fence marks and OnceInTx records of the other.
func TestGuards(t *testing.T) {
	t.Parallel()
	run := func(name string, f func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f(t)
		})
	}
	run("postgres", func(t *testing.T) { serverGuards(t, sqltest.StartPostgres(t)) })
	run("mariadb", func(t *testing.T) { serverGuards(t, sqltest.StartMariaDB(t)) })
	run("sqlite", func(t *testing.T) {
		eachPeers(t, func(t *testing.T, first, second *peer) {
			openGuards("sqlite", filepath.Join(t.TempDir(), "app.db"), first, second)
			marks(t, first, second)
			records(t, first, second)
		})
	})
	run("redis", func(t *testing.T) {
		addr := redistest.Start(t).Addr
		eachPeers(t, func(t *testing.T, first, second *peer) {
			openGuards("redis", addr, first, second)
			marks(t, first, second)
		})
	})
	run("http", func(t *testing.T) {
		eachPeers(t, func(t *testing.T, server, client *peer) {
			openGuards("http", server.do(request{Op: "serve"}).Value, server, client)
			exclusiveMarks(t, server, client)
		})
	})
}

// TestStoredGuards has each of writers store fence marks and OnceInTx records and exit. A new process must respect them.
func TestStoredGuards(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, old *tree, kind, address string) {
		const want = "résultat \x00 \"1\""
		writer, exclusive, shared := startPeer(t, old), newName(), newName()
		openGuards(kind, address, writer)
		writer.claims("ok", exclusive, "exclusive", "a", 10)
		writer.claims("ok", shared, "shared", "a", 10)
		record := request{Op: "once-in-tx", Name: newName(), Value: want, TTL: time.Hour}
		if kind != "redis" {
			writer.do(record)
		}
		writer.kill()

		reader := startPeer(t, workingTree(t))
		openGuards(kind, address, reader)
		reader.claims("stale", exclusive, "exclusive", "b", 10)
		reader.claims("stale", exclusive, "shared", "b", 9)
		reader.claims("ok", exclusive, "exclusive", "a", 10)
		reader.claims("ok", exclusive, "exclusive", "b", 11)
		reader.claims("stale", shared, "exclusive", "b", 9)
		reader.claims("ok", shared, "shared", "c", 8)
		reader.claims("ok", shared, "exclusive", "d", 11)
		if kind == "redis" {
			return
		}
		record.Value = "second run"
		if got := reader.do(record); got.Ran || got.Value != want {
			t.Errorf("VIOLATION: OnceInTx got %q (ran: %v), want %q", got.Value, got.Ran, want)
		}
	}

	redis, postgres, mariadb := redistest.Start(t), sqltest.StartPostgres(t), sqltest.StartMariaDB(t)
	eachWriter(t, func(t *testing.T, old *tree) {
		t.Run("redis", func(t *testing.T) { check(t, old, "redis", redis.Addr) })
		t.Run("sqlite", func(t *testing.T) { check(t, old, "sqlite", filepath.Join(t.TempDir(), "app.db")) })
		for name, s := range map[string]*sqltest.Server{"postgres": postgres, "mariadb": mariadb} {
			t.Run(name, func(t *testing.T) {
				_, err := s.DB().Exec("DROP TABLE IF EXISTS pawl_fence, pawl_once") // the writer creates them
				must(t, err)
				check(t, old, s.Driver, s.DSN)
			})
		}
	})
}

func eachPeers(t *testing.T, f func(t *testing.T, first, second *peer)) {
	eachDirection(t, latest.tree(t), func(t *testing.T, first, second *tree) { f(t, startPeer(t, first), startPeer(t, second)) })
}

func openGuards(kind, address string, peers ...*peer) {
	for _, p := range peers {
		p.do(request{Op: "open-guard", Kind: kind, Value: address})
	}
}

func serverGuards(t *testing.T, s *sqltest.Server) {
	db := s.DB()
	eachPeers(t, func(t *testing.T, first, second *peer) {
		_, err := db.Exec("DROP TABLE IF EXISTS pawl_fence, pawl_once") // the first version creates them
		must(t, err)
		openGuards(s.Driver, s.DSN, first, second)
		for _, p := range []*peer{first, second} {
			p.do(layout{driver: "sql", address: s.URL}.open(p.tree, longTTL))
		}
		marks(t, first, second)
		records(t, first, second)
		fencedTransactions(t, first, second)
	})
}

// claims fails the test unless a claim has the wanted status.
func (p *peer) claims(want, resource, kind, hold string, token int64) {
	p.t.Helper()
	r := p.send(request{Op: "claim", Name: resource, Kind: kind, Value: hold, Token: token})
	if r.Status == "ok" && want != "ok" {
		p.t.Errorf("VIOLATION: the %s process accepted the stale %s token %d of %s", p.label, kind, token, hold)
	} else if r.Status != want {
		p.t.Errorf("%s process: %s token %d of %s: got %s, want %s", p.label, kind, token, hold, r.Error, want)
	}
}

func exclusiveMarks(t *testing.T, first, second *peer) {
	t.Helper()
	r := newName()
	first.claims("ok", r, "exclusive", "a", 10)
	second.claims("stale", r, "exclusive", "b", 9)
	second.claims("stale", r, "exclusive", "b", 10)
	second.claims("stale", r, "shared", "b", 9)
	second.claims("ok", r, "exclusive", "a", 10)
	second.claims("ok", r, "exclusive", "b", 11)
	first.claims("stale", r, "exclusive", "a", 10)
}

func marks(t *testing.T, first, second *peer) {
	exclusiveMarks(t, first, second)
	r := newName()
	first.claims("ok", r, "shared", "a", 10)
	second.claims("stale", r, "exclusive", "b", 9)
	second.claims("ok", r, "shared", "c", 8)
	second.claims("ok", r, "exclusive", "d", 11)
	first.claims("stale", r, "shared", "a", 10)
}

// fencedTransactions checks that fence.Do leaves marks that the other version respects, and respects its marks.
func fencedTransactions(t *testing.T, first, second *peer) {
	name := newName()
	q := request{Op: "fenced", Name: name}
	token := first.do(q).Token
	second.claims("stale", name, "exclusive", "paused", token-1)
	second.claims("ok", name, "exclusive", "future", token+time.Hour.Microseconds())
	if r := first.send(q); r.Status == "ok" {
		t.Errorf("VIOLATION: fence.Do of the %s process committed below the mark", first.label)
	} else if r.Status != "stale" {
		t.Errorf("fence.Do of the %s process: got %s, want ErrStale", first.label, r.Error)
	}
}

func records(t *testing.T, first, second *peer) {
	const want = "résultat \x00 \"1\""
	key := newName()
	first.do(request{Op: "once-in-tx", Name: key, Value: want, TTL: time.Hour})
	if got := second.do(request{Op: "once-in-tx", Name: key, Value: "second run", TTL: time.Hour}); got.Ran || got.Value != want {
		t.Errorf("VIOLATION: OnceInTx of the %s process got %q (ran: %v), want %q", second.label, got.Value, got.Ran, want)
	}
	key = newName()
	first.do(request{Op: "once-in-tx", Name: key, Value: "expired", TTL: time.Millisecond})
	time.Sleep(moment)
	if got := second.do(request{Op: "once-in-tx", Name: key, Value: want, TTL: time.Hour}); !got.Ran {
		t.Errorf("OnceInTx of the %s process returned %q after its window", second.label, got.Value)
	}
}
