//go:build linux

package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// This file tests that pawl bench announces what it leaves in a backend.

// bench measures one case briefly, and returns the standard error of that.
func (s *sandbox) bench(benchCase string, flags ...string) string {
	s.t.Helper()
	args := []string{"bench", "--case", benchCase, "--rounds", "2", "--duration", "50ms", "--warmup", "0s"}
	p := s.start(slices.Concat(args, flags)...)
	p.wantCode(0)
	return p.err.String()
}

// wantAnnouncement checks that a text precedes the first step of pawl bench if something stays, and otherwise is absent.
func wantAnnouncement(t *testing.T, stderr, text string, stays bool) {
	t.Helper()
	beforeStart, _, started := strings.Cut(stderr, "connect: ")
	if !started || strings.Contains(beforeStart, text) != stays {
		t.Errorf("want %q before the start: %v, got %q", text, stays, stderr)
	}
}

func TestBenchAnnouncesRowsThatStay(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		query                 string
		layout                tables.Layout
		table                 string
		locksStay, tokensStay bool
	}{
		{"layout=shedlock", tables.ShedLock{}, "shedlock", true, false},
		{"layout=shedlock&tokens=tokens", tables.ShedLock{Tokens: "tokens"}, "shedlock", true, true},
		{"layout=plain", tables.Plain{}, "distributed_lock", false, false},
		{"layout=plain&tokens=tokens", tables.Plain{Tokens: "tokens"}, "distributed_lock", false, true},
	} {
		t.Run(c.query, func(t *testing.T) {
			s := onFiles(t)
			schema, err := tables.Schema(sqllock.SQLite, c.layout)
			if err != nil {
				t.Fatal(err)
			}
			s.sqlite("app.db", "\n"+schema)
			url := "sqlite://" + s.path("app.db") + "?" + c.query

			stderr := s.bench("uncontended-1", "--backend", url)
			wantAnnouncement(t, stderr, "stays in ShedLock's table", c.locksStay)
			wantAnnouncement(t, stderr, "stays in the table of tokens", c.tokensStay)

			// Each worker locks this name when it has connected, so the end of a round does not cut that short.
			hasRow := func(table string) bool {
				return strings.Contains(s.sqlite("app.db", "SELECT * FROM "+table), "bench:reach")
			}
			if hasRow(c.table) != c.locksStay || c.tokensStay && !hasRow("tokens") {
				t.Errorf("the announcement does not fit the tables:\n%s", s.sqlite("app.db", ".dump"))
			}

			if stderr := s.bench("uncontended-1", "--backend", url, "--quiet"); stderr != "" {
				t.Errorf("--quiet printed %q", stderr)
			}
		})
	}
}

func TestBenchAnnouncesKeysThatStay(t *testing.T) {
	t.Parallel()
	const findPersistent = `for _, key in ipairs(redis.call('KEYS', '*')) do
			if redis.call('TTL', key) == -1 then return key end
		end
		return ''`

	for _, c := range []struct {
		query, benchCase string
		keysStay         bool
	}{
		{"?layout=redisson", "sem", true},
		{"?layout=redisson", "read-mostly", false},
		{"?layout=plain", "uncontended-1", false},
		{"", "sem", false},
	} {
		t.Run(c.benchCase+c.query, func(t *testing.T) {
			server := redistest.Start(t)
			stderr := onURL(t, server.URL+c.query).bench(c.benchCase)
			wantAnnouncement(t, stderr, "stays", c.keysStay)

			if key := server.Do("EVAL", findPersistent, "0"); (key != "") != c.keysStay {
				t.Errorf("want a key without a TTL: %v, got %q", c.keysStay, key)
			}
		})
	}
}
