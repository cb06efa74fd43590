// Package sqlkit has the SQL that sqllock, the shared tables, fence and record have in common: the creation of tables
// ([TableSet], [KnownTables]), the recognition of a read-only server ([ReadOnly]), the wait for locked rows on MySQL ([MySQLRows]),
// and parts of statements, such as a [Literal].
//
// Error codes are in package sqlerr, which imports no dialect, so that package sqltx can use it.
package sqlkit
