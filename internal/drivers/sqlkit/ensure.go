package sqlkit

// This file has the first use of a pool by fence or record, which have one table each and create it without being asked.

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

// Ensure creates the set's only table if c cannot read it. Its errors say what the table contains, and which privileges
// a user needs on it.
func (s TableSet) Ensure(ctx context.Context, c sqltx.Conn, contents, privileges string) error {
	table := s.Tables[0]
	probe := func() error {
		return c.Row(ctx, "SELECT COUNT(*) FROM "+table.quoted(s.Dialect)+" WHERE 1 = 0", nil, new(int))
	}
	if probe() == nil {
		return nil
	}

	var err error
	if s.Dialect == sqltx.MySQL {
		err = CheckMySQLWritable(ctx, c)
	}
	if err == nil {
		err = s.Create(ctx, c)
	}

	unreadable := probe()
	err = cmp.Or(err, unreadable) // A table that exists but may not be read is not created, and so gives no error there.
	switch {
	case unreadable == nil: // Another process may have just created the table.
		return nil
	case !sqltx.Answered(err) || IsPostgresReadOnly(err):
		return fmt.Errorf("find or create the table of %s: %w", contents, err)
	}

	if found, findErr := sqltx.Find(ctx, c); findErr == nil && found != s.Dialect {
		return fmt.Errorf("Table.Dialect is %v, but the database is %v (%w): leave it unset: %w", s.Dialect, found, err, driver.ErrInvalid)
	}
	return fmt.Errorf("this user can neither read nor create the table of %s (%w): grant it %s on that table, and if the "+
		"table is missing, first run this in a migration: %s", contents, err, privileges, table.Statement)
}

// KnownTables caches what was found out about a table, for as long as its pool is in memory. It is safe for concurrent use.
type KnownTables[V any] struct {
	tables sync.Map // tableKey → V
}

type tableKey struct {
	pool    any
	dialect sqltx.Dialect // as the caller gave it
	name    string
}

// Get returns the result of the last call of examine that succeeded for this table, and calls it if there is none.
func (k *KnownTables[V]) Get[T any](db sqltx.DB[T], d sqltx.Dialect, name string, examine func() (V, error)) (V, error) {
	if cached, ok := k.tables.Load(tableKey{db.Pool(), d, name}); ok {
		return cached.(V), nil
	}

	known, err := examine()
	if err != nil {
		return known, err
	}

	key := tableKey{db.Pool(), d, strings.Clone(name)} // The cache outlives the call.
	if _, found := k.tables.Swap(key, known); !found {
		db.AfterPool(func() { k.tables.Delete(key) })
	}
	return known, nil
}
