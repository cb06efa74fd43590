package sqllock

import "github.com/pawl-lock/pawl/fence/sqltx"

// SQLite is a dialect that this package rejects with an error that names the alternative.
//
// Deprecated: For locks on one machine use package filelock. For fence and record, use fence.SQLite.
const SQLite = sqltx.SQLite
