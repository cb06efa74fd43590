package seckill

import (
	"context"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
	"github.com/pawl-lock/pawl/sqllock"
)

// This file keeps the tables of a sale out of PostgreSQL's logical replication. A subscriber stops at the first row of a
// table that it lacks, and the tables of a sale have random names. PostgreSQL publishes no unlogged table.

// unloggedNote tells the user that the tables are unlogged.
const unloggedNote = "the tables of this sale are unlogged, so that no publication includes them and stops its " +
	"subscribers. Commits do not wait for the disk, so the figures can be better than with ordinary tables"

// publicationChecks find the publications that include a new table: those for all tables (since PostgreSQL 10), and those
// for its schema (since PostgreSQL 15).
var publicationChecks = []string{
	"SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_publication WHERE puballtables)",
	"SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_publication_namespace AS p " +
		"JOIN pg_catalog.pg_namespace AS n ON n.oid = p.pnnspid WHERE n.nspname = current_schema())",
}

// PostgreSQL's error codes.
const (
	undefinedTable        = "42P01"
	insufficientPrivilege = "42501"
)

// mayPublishNewTables reports whether a publication would include a new table, or this user is not allowed to know.
func (d *shopDB) mayPublishNewTables(ctx context.Context) (bool, error) {
	for _, query := range publicationChecks {
		var published bool
		err := d.write.QueryRowContext(ctx, query).Scan(&published)

		switch code := sqlerr.Of(err).SQLState; {
		case code == undefinedTable: // The server is too old for such a publication.
		case code == insufficientPrivilege, published:
			return true, nil
		case err != nil:
			return false, err
		}
	}
	return false, nil
}

// asUnlogged changes the statements that create the shop's tables, so that those are unlogged from the start. It adds the
// statements for pawl's own tables, which the driver would create as ordinary ones.
func (d *shopDB) asUnlogged(shop []string) ([]string, error) {
	locks, err := sqllock.Schema(sqllock.PostgreSQL, &sqllock.Options{Table: d.lockTable()})
	if err != nil {
		return nil, err
	}

	all := slices.Concat(shop, strings.Split(strings.TrimSuffix(locks, ";\n"), ";\n"))
	for i, statement := range all {
		all[i] = strings.Replace(statement, "CREATE TABLE", "CREATE UNLOGGED TABLE", 1)
	}
	return all, nil
}
