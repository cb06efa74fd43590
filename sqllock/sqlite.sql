-- The statements for SQLite. Those that change locks run in a transaction that has the write lock.
--
-- {lock}, {process} and {state} stand for the quoted table names, and {now} and {wall} for the machine's boot-time clock
-- and its wall clock, in microseconds. Any other word in braces stands for an earlier section.

-- name: schema
CREATE TABLE IF NOT EXISTS {lock} (
	name  BLOB    NOT NULL PRIMARY KEY, -- exact bytes
	kind  INTEGER NOT NULL,             -- the kind of lock: driver.Kind
	lim   INTEGER NOT NULL,             -- the capacity of a semaphore
	last  INTEGER NOT NULL,             -- the largest token reserved
	until INTEGER NOT NULL,             -- when the last hold expires
	state TEXT    NOT NULL              -- the holds and the waiters, as JSON
) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS {process} (
	id    TEXT    NOT NULL PRIMARY KEY, -- of a driver that has waiters
	until INTEGER NOT NULL              -- when its heartbeat expires
) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS {state} (
	one     INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
	version INTEGER NOT NULL,           -- of this layout
	boot    TEXT    NOT NULL,           -- the boot of the machine that all times belong to
	floor   INTEGER NOT NULL,           -- the largest token of all deleted rows
	horizon INTEGER NOT NULL,           -- a bound on all tokens that survives a power loss
	swept   INTEGER NOT NULL,           -- the time of the last write, to within a second
	cursor  BLOB    NOT NULL            -- not used
) STRICT;

-- name: handshake
SELECT sqlite_version(), file FROM pragma_database_list WHERE name = 'main';

-- name: is_read_only
-- There are no replicas, and a file that cannot be written refuses writes by itself.
SELECT 0;

-- name: columns
SELECT name, type || IIF("notnull", ' not null', '') || IIF(pk, ' primary key', '') FROM pragma_table_info($2);

-- name: contents
-- Whether the database is in WAL mode, and whether it has any table or view besides $1. Both are read in one transaction.
SELECT journal_mode = 'wal', EXISTS (
	SELECT 1 FROM sqlite_schema WHERE tbl_name COLLATE NOCASE NOT IN ($1) AND tbl_name NOT GLOB 'sqlite_*'
) FROM pragma_journal_mode;

-- name: state
SELECT version, boot, floor, horizon, swept FROM {state} WHERE one = 1;

-- name: put_state
INSERT INTO {state} (one, version, boot, floor, horizon, swept, cursor) VALUES (1, 2, $1, $2, $3, $4, X'')
ON CONFLICT (one) DO UPDATE SET boot = excluded.boot, floor = MAX(floor, excluded.floor), horizon = excluded.horizon,
	swept = excluded.swept;

-- name: deferred
-- Recorded results with tokens up to this one may have times of an earlier boot. The number is in the table of
-- heartbeats, where it never expires and where every release deletes it at the next reboot.
COALESCE((SELECT until FROM {process} WHERE id = 'earlier-boots'), 0)

-- name: defer_results
INSERT OR REPLACE INTO {process} (id, until) VALUES ('earlier-boots', $1);

-- name: first_fields
-- The columns of a snapshot up to the last token, after those about the boot. Rows have no revision.
COALESCE(s.boot, ''), COALESCE(s.swept, 0), {deferred}, 0, s.version, s.floor, {now},
	l.name, IIF(l.name IS NULL, NULL, 1), l.kind, l.lim, l.last

-- name: fields
-- The columns of a snapshot but the last. Rows have no time of their last change.
{first_fields}, l.until, 0

-- name: header
-- One row, even if the state table is empty.
(SELECT 1 AS one) AS c LEFT JOIN {state} AS s ON s.one = 1

-- name: load
SELECT {fields}, l.state FROM {header} LEFT JOIN {lock} AS l ON l.name IN ($1);

-- name: load_after
-- Up to $2 rows that are in use, from the name $1 on.
SELECT {fields}, l.state FROM {header} LEFT JOIN {lock} AS l ON l.name IN (
	SELECT name FROM {lock} WHERE name >= $1 AND state <> '{}' ORDER BY name LIMIT $2
) ORDER BY l.name;

-- name: put
INSERT OR REPLACE INTO {lock} (name, kind, lim, last, until, state) VALUES ($1, $2, $3, $4, $5, $6);

-- name: alive
SELECT id FROM {process} WHERE until > {now} AND id IN ($1);

-- name: heartbeat
INSERT OR REPLACE INTO {process} (id, until) VALUES ($1, {now} + $2);

-- name: boundary
-- The name that is $3 rows into the range from $1 to $2.
SELECT name FROM {lock} WHERE name >= $1 AND name < $2 ORDER BY name LIMIT 1 OFFSET $3;

-- name: is_result
(kind = 7 AND substr(state, 1, 31) = '{"holds":[{"kind":7,"id":"kept/')

-- name: kept
-- When a recorded result expires, on the wall clock.
CAST(substr(state, instr(state, '"kept":') + 7, 20) AS INTEGER)

-- name: result_expires_early
-- Whether the first result from the name $1 on would expire more than a second early on the clock of this boot.
SELECT until + 1000000 < {now} + {kept} - {wall} FROM {lock} WHERE name >= $1 AND {is_result} ORDER BY name LIMIT 1;

-- name: load_after_but_results
SELECT {fields}, l.state FROM {header} LEFT JOIN {lock} AS l ON l.name IN (
	SELECT name FROM {lock} WHERE name >= $1 AND NOT {is_result} AND state <> '{}' ORDER BY name LIMIT $2
) ORDER BY l.name;

-- name: list
-- Up to $3 rows of a range that may have holds or waiters.
SELECT {fields}, l.state FROM {header} LEFT JOIN {lock} AS l ON l.name IN (
	SELECT name FROM {lock} WHERE name >= $1 AND name < $2 AND state <> '{}' AND NOT {is_result} ORDER BY name LIMIT $3
) ORDER BY l.name;

-- name: list_results
-- Up to $3 rows of a range that have a recorded result, expired or not.
SELECT {fields}, l.state FROM {header} LEFT JOIN {lock} AS l ON l.name IN (
	SELECT name FROM {lock} WHERE name >= $1 AND name < $2 AND {is_result} ORDER BY name LIMIT $3
) ORDER BY l.name;

-- name: unused
-- Up to $3 rows of a range whose holds ended more than $4 ago. Expired results are not returned.
SELECT {first_fields}, IIF({is_result}, 0, l.until), 0, IIF({is_result}, '{}', l.state)
FROM {header} LEFT JOIN {lock} AS l ON l.name IN (
	SELECT name FROM {lock} WHERE name >= $1 AND name < $2 AND last < {wall}
		AND (until <= MAX({now} - $4, 0) OR last <= {deferred} AND {is_result} AND {kept} <= {wall} - $4)
	ORDER BY name LIMIT $3
) ORDER BY l.name;

-- name: raise_floor
UPDATE {state} SET floor = MAX(floor, $1) WHERE one = 1;

-- name: delete
DELETE FROM {lock} WHERE name IN ($1);

-- name: delete_heartbeats
DELETE FROM {process} WHERE until < {now} - $1;

-- name: delete_all_heartbeats
DELETE FROM {process};

-- name: write_nothing
DELETE FROM {process} WHERE 0;

-- name: unsafe_table
SELECT '' WHERE 0;

-- name: settings
SELECT 'journal_mode', journal_mode FROM pragma_journal_mode
UNION ALL SELECT 'synchronous', synchronous FROM pragma_synchronous;
