package shedlock_test

import (
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

func TestSkippedHourIsExplained(t *testing.T) {
	db := rowtest.StartInSkippedHour(t)
	db.Create(t, tables.ShedLock{})
	d := rowtest.Open(t, db.URL, tables.ShedLock{})

	err := lock(t, d, "report")
	says(t, "in the skipped hour", err, "time zone skips", "summer time")
	if err != nil && strings.Contains(err.Error(), "do not fit") {
		t.Errorf("the error blames the table that pawl has created: %v", err)
	}

	db.Exec(t, rowtest.SkippedHourRemedy(t))
	if err := lock(t, d, "report"); err != nil {
		t.Errorf("after the remedy of the manual: %v", err)
	}
}
