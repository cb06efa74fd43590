package rowtest

import (
	"encoding/binary"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// StartInSkippedHour starts a MariaDB in Europe/Berlin, at a time in UTC that is no valid local time there: the clocks of
// that zone went from 02:00 to 03:00 on that day. The test cannot be parallel.
func StartInSkippedHour(t *testing.T) Database {
	t.Helper()
	t.Setenv("TZ", "Europe/Berlin")
	s := sqltest.StartMariaDBAhead(t, time.Until(time.Date(2026, time.March, 29, 2, 10, 0, 0, time.UTC)))
	return Database{Name: "MariaDB", Dialect: sqltx.MySQL, URL: s.URL, DB: s.DB(), Server: s}
}

// SkippedHourRemedy returns the statement with which the manual changes the columns of ShedLock's table. The caller is a
// package in sqllock/tables/integration.
func SkippedHourRemedy(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/reference/rare-cases.md")
	if err != nil {
		t.Fatal(err)
	}
	statement := regexp.MustCompile(`ALTER TABLE shedlock [^;]*`).Find(page)
	if statement == nil {
		t.Fatal("the manual has no statement that changes ShedLock's table")
	}
	return string(statement)
}

// ChangingZone returns a zone whose offset, in hours, changes once.
func ChangingZone(t *testing.T, before int32, at time.Time, after int32) *time.Location {
	t.Helper()
	type period struct {
		Offset       int32
		Summer, Name uint8
	}
	file, err := binary.Append(nil, binary.BigEndian, struct { // RFC 8536, version 1
		Magic   [20]byte
		Counts  [6]int32
		Change  int32
		Next    uint8
		Periods [2]period
		Names   [2]byte
	}{[20]byte{'T', 'Z', 'i', 'f'}, [6]int32{3: 1, 4: 2, 5: 2}, int32(at.Unix()), 1, [2]period{{Offset: before * 3600}, {Offset: after * 3600}}, [2]byte{'X'}})
	if err != nil {
		t.Fatal(err)
	}
	zone, err := time.LoadLocationFromTZData("changing", file)
	if err != nil {
		t.Fatal(err)
	}
	return zone
}
