package server_test

import (
	"database/sql"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/vanishtest"
)

func testVanishedHost(t *testing.T, s product) {
	vanishtest.Run(t, s.Server, func(url string) driver.Driver {
		server := *s.Server
		server.URL = url
		return product{&server, s.dialect, s.table}.open(t)
	})
}

func testForgottenConnections(t *testing.T, s product) {
	vanishtest.ForgottenConnections(t, s.Server, func(db *sql.DB) driver.Driver { return s.on(t, db, nil) })
}
