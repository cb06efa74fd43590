package mysqlserver

import (
	"errors"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
)

func TestParse(t *testing.T) {
	for version, want := range map[string]Product{
		"5.7.20-log": 0, "8.0.0-dmr": 0, "8.0.1": MySQL, "8.4.2": MySQL, "9.6.0": MySQL,
		"8.0.mysql_aurora.3.04.0": MySQL,
		"10.5.27-MariaDB":         0, "5.5.5-10.4.1-MariaDB": 0, "5.5.5-10.6.0-MariaDB": MariaDB, "11.4.2-MariaDB-log": MariaDB,
	} {
		got, err := Parse(version, "")
		if got != want || errors.Is(err, driver.ErrInvalid) != (want == 0) {
			t.Errorf("%s: got %v, %v, want %v", version, got, err, want)
		}
	}
}

// A server refuses a statement that names a variable which it lacks.
func TestSnapshotIsolationIsNamedOnlyWhereItExists(t *testing.T) {
	for version, want := range map[string]bool{
		"10.6.17-MariaDB": false, "5.5.5-10.6.18-MariaDB": true, "10.10.7-MariaDB": false, "10.11.7-MariaDB": false,
		"10.11.8-MariaDB": true, "11.3.2-MariaDB": false, "11.4.2-MariaDB-log": true, "12.0.2-MariaDB": true, "MariaDB": false,
	} {
		if got := MariaDB.UpdateWaiting(version); strings.Contains(got, "innodb_snapshot_isolation") != want {
			t.Errorf("%s: %s", version, got)
		}
	}
}
