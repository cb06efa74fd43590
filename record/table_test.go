package record_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
)

// What a Table and OnceInTx do with a database is tested in test/record, since this module has no drivers.

func TestCreateTable(t *testing.T) {
	for _, c := range []struct {
		t    record.Table
		want string
	}{
		{record.Table{Dialect: fence.SQLite},
			`CREATE TABLE IF NOT EXISTS "pawl_once" (name BLOB NOT NULL PRIMARY KEY, ends INTEGER NOT NULL, ` +
				`run TEXT NOT NULL, hold TEXT NOT NULL, token INTEGER NOT NULL, result BLOB NOT NULL, ` +
				`UNIQUE (ends, run))`},
		{record.Table{Dialect: fence.PostgreSQL, Name: "shop.done"},
			`CREATE TABLE IF NOT EXISTS "shop"."done" (name BYTEA NOT NULL PRIMARY KEY, ends BIGINT NOT NULL, ` +
				`run TEXT NOT NULL, hold TEXT NOT NULL, token BIGINT NOT NULL, result BYTEA NOT NULL, ` +
				`UNIQUE (ends, run))`},
		{record.Table{Dialect: fence.MySQL, Name: "d_1"},
			"CREATE TABLE IF NOT EXISTS `d_1` (name VARBINARY(1024) NOT NULL PRIMARY KEY, ends BIGINT NOT NULL, " +
				"run VARBINARY(255) NOT NULL, hold VARBINARY(255) NOT NULL, token BIGINT NOT NULL, " +
				"result LONGBLOB NOT NULL, UNIQUE (ends, run)) ENGINE=InnoDB"},
	} {
		if got, err := c.t.CreateTable(); err != nil || got != c.want {
			t.Errorf("%+v: got %q, %v, want %q", c.t, got, err, c.want)
		}
	}
}

func TestTableRefusesWhatCannotWork(t *testing.T) {
	_, err := record.Table{}.CreateTable()
	testkit.WantClass(t, "CreateTable without a dialect", err, pawl.ErrInvalid, "Dialect is missing")
	_, err = record.Table{}.Sweep(t.Context(), nil)
	testkit.WantClass(t, "Sweep without a database", err, pawl.ErrInvalid, "without a database")

	for _, c := range []struct {
		t    record.Table
		want string
	}{
		{record.Table{Dialect: 9}, "Dialect is missing"},
		{record.Table{Dialect: fence.SQLite, Name: `x"; DROP TABLE orders; --`}, "table name"},
		{record.Table{Dialect: fence.SQLite, Name: "a.b.c"}, "table name"},
		{record.Table{Dialect: fence.SQLite, Name: strings.Repeat("a", 64)}, "table name"},
	} {
		_, create := c.t.CreateTable()
		_, sweep := c.t.Sweep(t.Context(), new(sql.DB))
		_, once := record.OnceInTx(t.Context(), nil, new(sql.DB), c.t, "k", time.Hour,
			func(context.Context, *sql.Tx) (int, error) { return 0, nil })
		for _, err := range []error{create, sweep, once} {
			testkit.WantClass(t, fmt.Sprintf("%+v", c.t), err, pawl.ErrInvalid, c.want)
		}
	}
}
