package fence

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

// perconaNode is a model of Percona XtraDB Cluster. By its manual, wsrep_on has the scope of a session, and so is not among
// the global variables.
type perconaNode struct{ sqltx.Conn }

func (perconaNode) Row(_ context.Context, query string, _ []any, into ...any) error {
	if strings.Contains(query, "GLOBAL") || !strings.Contains(query, "'wsrep_on'") {
		return sql.ErrNoRows
	}
	*into[0].(*string), *into[1].(*string) = "wsrep_on", "ON"
	return nil
}

func TestPerconaXtraDBClusterIsGalera(t *testing.T) {
	if got, err := findCluster(t.Context(), perconaNode{}); got != galera || err != nil {
		t.Errorf("got the kind %d and %v, want Galera", got, err)
	}
}
