package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// This file compares what a busy client costs PostgreSQL with and without a pooler.

// pawlPooled is pawlPgx behind PgBouncer.
const pawlPooled = "pawl/PgBouncer"

var poolerScenario = fleetScenario{name: "pooler", clients: 1, callers: 16, noWork: true, names: ownName}

func ownName(r *rand.Rand) func() uint64 {
	name := r.Uint64()
	return func() uint64 { return name }
}

// startPooler puts PgBouncer in front of PostgreSQL, and returns its version, which decides whether it tracks prepared
// statements. It ends with s.
func (b *backend) startPooler(ctx context.Context, s *testkit.Standalone) (version string, err error) {
	err = s.Try(func() { b.pooledURL = sqltest.StartPgBouncer(s, b.sqlServer, "stats_users = pawl").URL })
	if err != nil {
		return "", fmt.Errorf("starting PgBouncer: %w", err)
	}
	config, err := pgconn.ParseConfig(b.pooledURL)
	if err != nil {
		return "", err
	}
	config.Database = "pgbouncer" // its console
	console, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return "", fmt.Errorf("reading the version of PgBouncer: %w", err)
	}
	defer console.Close(ctx)
	return strings.TrimSuffix(console.ParameterStatus("server_version"), "/bouncer"), nil
}

// poolerVersion returns the version of PgBouncer, or "" if no client was measured behind it.
func (r *report) poolerVersion() string {
	for _, g := range r.fleet {
		if g.poolerVersion != "" {
			return g.poolerVersion
		}
	}
	return ""
}
