//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

func TestDoctorNamesAFullServer(t *testing.T) {
	t.Parallel()
	postgres, mariaDB := sqltest.StartPostgres(t), sqltest.StartMariaDB(t)
	execAll(t, postgres, "CREATE USER app PASSWORD 'sesame-open' CONNECTION LIMIT 0")
	execAll(t, mariaDB, "CREATE USER app IDENTIFIED BY 'sesame-open' WITH MAX_USER_CONNECTIONS -1", "GRANT ALL ON pawl.* TO app")

	for _, url := range []string{postgres.URL, postgres.URL + "&layout=shedlock", mariaDB.URL, mariaDB.URL + "?layout=plain"} {
		output := onURL(t, strings.Replace(url, "//pawl:", "//app:", 1)).expect(2, "", "doctor")
		if !strings.Contains(output, "no connection left: shrink the pools") || strings.Contains(output, "credentials") {
			t.Errorf("the doctor has printed %q", output)
		}
	}
}
