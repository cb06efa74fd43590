package tables_test

import (
	"database/sql"
	"log"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// postgres starts a server for an example.
func postgres() (db *sql.DB, stop func()) {
	s := &testkit.Standalone{}
	if err := s.Try(func() { db = sqltest.StartPostgres(s).DB() }); err != nil {
		log.Fatal(err)
	}
	return db, s.Close
}
