package plain_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// The second process finds the prepared statements of the first in the pooler's session.
func testLocksWorkThroughAPooler(t *testing.T, db rowtest.Database, opts tables.Plain) {
	bouncer := sqltest.StartPgBouncer(t, db.Server)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for process := range 2 {
		d, err := tables.Open(ctx, bouncer.URL, opts)
		if err != nil {
			t.Fatalf("process %d: %v", process, err)
		}
		h := holdOf("pooled")
		err = errors.Join(rowtest.Try(ctx, d, h), d.Renew(ctx, []driver.Hold{h})[0])
		for _, listErr := range d.List(ctx, "") {
			err = errors.Join(err, listErr)
		}
		if err := errors.Join(err, d.Release(ctx, h, driver.End{}), d.Close()); err != nil {
			t.Errorf("process %d: %v", process, err)
		}
	}
}
