package fence

import (
	"context"
	"fmt"
	"sync"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

// CreateTable returns the statement that creates the table if it does not exist, for use in a migration.
func (t Table) CreateTable() (string, error) {
	name, err := t.quoted()
	if err != nil {
		return "", err
	}
	resource, hold, integer, claims, options := "TEXT", "TEXT", "BIGINT", "", ""
	switch t.Dialect {
	case SQLite:
		integer, options = "INTEGER", " WITHOUT ROWID"
	case MySQL:
		// Binary columns, because a collation would make different names equal.
		resource, hold = fmt.Sprintf("VARBINARY(%d)", maxResource), fmt.Sprintf("VARBINARY(%d)", MaxHold)
		claims = ", claims BIGINT NOT NULL" // changes with every claim, which reveals an outdated snapshot
		options = " ENGINE=InnoDB"
	}
	return fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (resource %s NOT NULL PRIMARY KEY, token %s NOT NULL, "+
		"hold %s NOT NULL, shared %[3]s NOT NULL%[5]s)%[6]s", name, resource, integer, hold, claims, options), nil
}

// knownTables caches the dialect of each table that is known to exist, for as long as its pool is in memory.
var knownTables sync.Map // tableKey → Dialect

type tableKey struct {
	pool any
	name string
}

// ensureTable returns t with its dialect, and creates the table if it is missing. It queries each pool once.
func ensureTable[T any](ctx context.Context, db sqltx.DB[T], t Table) (Table, error) {
	key := tableKey{db.Pool(), t.Name}
	if d, ok := knownTables.Load(key); ok {
		t.Dialect = d.(Dialect)
		return t, nil
	}
	if t.Dialect == 0 {
		var err error
		if t.Dialect, err = sqltx.Find(ctx, db); err != nil {
			return t, fmt.Errorf("fence: detect the SQL dialect: %w", err)
		}
	}
	create, err := t.CreateTable()
	if err != nil {
		return t, err
	}
	if t.probe(ctx, db) != nil {
		// If the statement fails, another process may have just created the table.
		if _, err := db.Exec(ctx, create); err != nil && t.probe(ctx, db) != nil {
			if !sqltx.Answered(err) {
				return t, fmt.Errorf("fence: find or create the table of high-water marks: %w", err)
			}
			return t, fmt.Errorf("fence: this user can neither read nor create the table of high-water marks (%w): "+
				"run this in a migration: %s", err, create)
		}
	}
	if _, found := knownTables.Swap(key, t.Dialect); !found {
		db.AfterPool(func() { knownTables.Delete(key) })
	}
	return t, nil
}

// probe returns an error if the table cannot be read.
func (t Table) probe(ctx context.Context, db sqltx.Conn) error {
	name, err := t.quoted()
	if err != nil {
		return err
	}
	var n int
	return db.Row(ctx, "SELECT COUNT(*) FROM "+name+" WHERE 1 = 0", nil, &n)
}
