package migration

import "github.com/pawl-lock/pawl/internal/drivers/state"

// Database is what a migration reads from the SQLite database that was the default of pawl run.
type Database struct {
	state.Moment // no later than the records were read, on the clock of their holds

	Floor      int64          // the largest token of all deleted rows
	Records    []state.Record // without expired holds
	Unreadable []string       // the names of the other rows
}
