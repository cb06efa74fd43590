package dbconn

import (
	"database/sql"
	"testing"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

// A program's tests may construct a driver with a placeholder that they never use.
func TestNewPoolAcceptsAZeroDB(t *testing.T) {
	source := new(sql.DB)
	pool := NewPool(source, sqltx.PostgreSQL)
	defer pool.Close()
	if pool.Source != source {
		t.Error("the pool has another source")
	}
}
