// Package pgpair turns two PostgreSQL servers of package sqltest into a primary and its streaming standby, and switches their
// roles as a failover manager does.
package pgpair

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Server is the methods of a *sqltest.Server, which this module cannot import.
type Server interface {
	DB() *sql.DB
	PID() int
	Kill()
	Restart()
}

// Node is a *sqltest.Server with its fields.
type Node struct {
	Server
	Dir, Addr, URL string
}

func (n Node) path(file string) string { return filepath.Join(n.Dir, "data", file) }

// Pair is a primary and its standby. Its methods fail the test, and are for the test's goroutine.
type Pair struct {
	Primary, Standby Node
	t                testing.TB
}

// Start replaces the data of standby with a copy of primary's, and waits until it follows. Both are restarted.
func Start(t testing.TB, primary, standby Node) *Pair {
	p := &Pair{primary, standby, t}
	p.shutDown(primary)
	standby.Kill()
	p.check(os.RemoveAll(standby.path("")))
	if out, err := exec.Command("cp", "-a", primary.path(""), standby.path("")).CombinedOutput(); err != nil {
		t.Fatalf("copying the primary's data: %v: %s", err, out)
	}
	primary.Restart()
	p.restartAsStandby(standby, primary)
	p.AwaitStandby()
	return p
}

// StandbyFirst returns a URL with both hosts, of which the standby is the first.
func (p *Pair) StandbyFirst() string { return urlOf(p.Standby, p.Primary) }

// PrimaryFirst returns a URL with both hosts, of which the primary is the first.
func (p *Pair) PrimaryFirst() string { return urlOf(p.Primary, p.Standby) }

func urlOf(first, second Node) string {
	return strings.Replace(first.URL, first.Addr, first.Addr+","+second.Addr, 1)
}

// Demote begins a switchover: it shuts the primary down, and starts it as a standby. No commit is lost.
func (p *Pair) Demote() {
	p.AwaitStandby()
	p.shutDown(p.Primary)
	p.restartAsStandby(p.Primary, p.Standby)
}

// Promote ends a switchover, and swaps Primary and Standby.
func (p *Pair) Promote() {
	db := p.Standby.DB()
	defer db.Close()
	_, err := db.Exec("SELECT pg_promote()")
	p.check(err)
	p.Primary, p.Standby = p.Standby, p.Primary
}

// AwaitStandby waits until the standby is connected, and has applied all that the primary has written.
func (p *Pair) AwaitStandby() {
	db := p.Primary.DB()
	defer db.Close()
	var end string
	p.check(db.QueryRow("SELECT pg_current_wal_flush_lsn()::text").Scan(&end))
	testkit.Eventually(p.t, "the standby has caught up", func() (caughtUp bool) {
		const query = "SELECT EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming' AND replay_lsn >= $1::pg_lsn)"
		p.check(db.QueryRow(query, end).Scan(&caughtUp))
		return caughtUp
	})
}

// StopReplay makes the standby lag: it shows all that the primary has written so far, and nothing that follows.
func (p *Pair) StopReplay() {
	p.AwaitStandby()
	db := p.Standby.DB()
	defer db.Close()
	_, err := db.Exec("SELECT pg_wal_replay_pause()")
	p.check(err)
	testkit.Eventually(p.t, "the standby has stopped its replay", func() (stopped bool) {
		p.check(db.QueryRow("SELECT pg_get_wal_replay_pause_state() = 'paused'").Scan(&stopped))
		return stopped
	})
}

// shutDown makes a fast shutdown, which sends all WAL to the standby.
func (p *Pair) shutDown(n Node) {
	postmaster, err := os.FindProcess(n.PID())
	p.check(err)
	p.check(postmaster.Signal(os.Interrupt))
	testkit.Eventually(p.t, "the server has shut down", func() bool {
		_, err := os.Stat(n.path("postmaster.pid"))
		return err != nil
	})
}

func (p *Pair) restartAsStandby(n, of Node) {
	settings := fmt.Sprintf("primary_conninfo = '%s'\nwal_retrieve_retry_interval = 100ms\n", of.URL)
	p.check(os.WriteFile(n.path("postgresql.auto.conf"), []byte(settings), 0o644))
	p.check(os.WriteFile(n.path("standby.signal"), nil, 0o644))
	n.Restart()
}

func (p *Pair) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}
