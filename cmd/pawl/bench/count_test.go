package bench

import (
	"testing"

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
