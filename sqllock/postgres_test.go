package sqllock

import (
	"strings"
	"testing"
)

// Some of these statements are sent only after a rare conflict, which the tests on a server do not cause.
func TestEveryPostgresWriteOfALockChecksItsSession(t *testing.T) {
	writes := 0
	for name, text := range parseStatements(postgresSource, nil) {
		if !strings.Contains(text, "UPDATE {lock}") && !strings.Contains(text, "INSERT INTO {lock}") {
			continue
		}
		writes++
		if !strings.Contains(text, "{same_tables}") {
			t.Errorf("the statement %s writes to whichever table it finds", name)
		}
		if !strings.Contains(text, "{durable}") && name != "reserve" { // A crash may undo a reservation.
			t.Errorf("the statement %s has the session's synchronous_commit", name)
		}
	}
	if writes < 10 {
		t.Errorf("only %d writes were found", writes)
	}
}
