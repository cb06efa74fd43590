package seckill

import (
	"context"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
)

// This file keeps the tables of a sale out of PostgreSQL's logical replication. A subscriber stops at the first row of a
// table that it lacks, and the tables of a sale have random names. PostgreSQL publishes no unlogged table.

// unloggedNote tells the user that the tables are unlogged.
const unloggedNote = "the tables of this sale are unlogged, so that no publication includes them and stops its " +
	"subscribers. Commits do not wait for the disk, so the figures can be better than with ordinary tables"

// PostgreSQL's error codes.
const (
	undefinedTable        = "42P01"
	insufficientPrivilege = "42501"
)

// mayPublishNewTables reports whether a publication would include a new table, or this user is not allowed to know.
func (d *shopDB) mayPublishNewTables(ctx context.Context) (bool, error) {
	for _, query := range sqlkit.PublicationQueries("") {
		var publication string
		err := d.write.QueryRowContext(ctx, query).Scan(&publication)

		switch code := sqlerr.Of(err).SQLState; {
		case code == undefinedTable: // The server is too old for such a publication.
		case code == insufficientPrivilege, publication != "":
			return true, nil
		case err != nil:
			return false, err
		}
	}
	return false, nil
}

// asUnlogged changes statements that create tables, so that those are unlogged from the start.
func asUnlogged(statements []string) []string {
	unlogged := make([]string, len(statements))
	for i, statement := range statements {
		unlogged[i] = strings.Replace(statement, "CREATE TABLE", "CREATE UNLOGGED TABLE", 1)
	}
	return unlogged
}
