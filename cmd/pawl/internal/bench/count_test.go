package bench

import (
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/pgpair"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// The connection that reads a server's counters sends the password no more readily than those of the locks.
func TestCounterKeepsToTLS(t *testing.T) {
	url := sqltest.StartMariaDB(t).URL // it has no certificate
	for params, works := range map[string]bool{"": true, "?tls=true": false} {
		c, err := openMySQLCounter(t.Context(), url+params)
		if (err == nil) != works {
			t.Fatalf("with %q: %v", params, err)
		}
		c.close()
	}
}

func TestCounterReadsThePrimary(t *testing.T) {
	node := func() pgpair.Node {
		s := sqltest.StartPostgres(t, "-c", "shared_preload_libraries=pg_stat_statements")
		return pgpair.Node{Server: s, Dir: s.Dir, Addr: s.Addr, URL: s.URL}
	}
	pair := pgpair.Start(t, node(), node())
	primary := pair.Primary.DB()
	defer primary.Close()
	if _, err := primary.Exec("CREATE EXTENSION pg_stat_statements"); err != nil {
		t.Fatal(err)
	}
	pair.AwaitStandby()
	c, err := openPostgresCounter(t.Context(), pair.StandbyFirst())
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	var isStandby bool
	if err := c.(*sqlCounter).db.QueryRow("SELECT pg_is_in_recovery()").Scan(&isStandby); err != nil || isStandby {
		t.Errorf("the counter reads the standby: %v, %v", isStandby, err)
	}
}
