-- The statements for MySQL and MariaDB. Each is a transaction of its own.
--
-- {lock}, {process} and {state} stand for the quoted table names. {update}, {delete}, {unlocked}, {selected}, {nowait}
-- and {skip_locked} keep a statement from waiting for locked rows, and differ between the two products: see mysql.go.
-- So does {update_waiting}, which lets a statement wait.
-- {read_only} is the condition of package role. Every write checks it, because the server lets administrators write to
-- a replica. {same_tables} is that of package origin. Any other word in braces stands for an earlier section.
--
-- Times are microseconds since 1970 on the server's clock, whatever the session's time zone. Arguments are written into
-- the text as numbers and hexadecimal literals. So each statement is one round trip with any pool settings, and no SQL
-- mode, character set or collation changes the meaning of a value. That includes the empty text, whose usual literal is
-- NULL in one mode of MariaDB. mysql_bind.go has the exception for results.

-- name: now
-- It has one value throughout a statement.
TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))

-- name: schema
CREATE TABLE IF NOT EXISTS {lock} (
	k       VARBINARY(232) NOT NULL PRIMARY KEY, -- the name, or its first 200 bytes and its SHA-256
	name    LONGBLOB       NOT NULL,             -- exact bytes
	rev     BIGINT         NOT NULL,             -- a new random number after every change
	kind    INT            NOT NULL,             -- the kind of lock: driver.Kind
	lim     BIGINT         NOT NULL,             -- the capacity of a semaphore
	last    BIGINT         NOT NULL,             -- the largest token reserved
	until   BIGINT         NOT NULL,             -- when the last hold expires
	changed BIGINT         NOT NULL,             -- when the row was written
	state   LONGTEXT CHARACTER SET ascii COLLATE ascii_bin NOT NULL -- the holds and the waiters, as JSON
) ENGINE = InnoDB;

CREATE TABLE IF NOT EXISTS {process} (
	id    VARBINARY(64) NOT NULL PRIMARY KEY,    -- of a driver that has waiters
	until BIGINT        NOT NULL                 -- when its heartbeat expires
) ENGINE = InnoDB;

CREATE TABLE IF NOT EXISTS {state} (
	one     INT    NOT NULL PRIMARY KEY,
	version INT    NOT NULL,                     -- of this layout
	floor   BIGINT NOT NULL                      -- the largest token of all deleted rows
) ENGINE = InnoDB;

-- name: initial_state
INSERT IGNORE INTO {state} (one, version, floor) VALUES (1, 2, 0);

-- name: initialize
INSERT IGNORE INTO {state} (one, version, floor) SELECT 1, 2, 0 FROM DUAL WHERE NOT {read_only};

-- name: handshake
SELECT VERSION(), @@version_comment, @@max_allowed_packet, @@max_connections, {origin}, {now};

-- name: is_table
-- Whether a row of information_schema is about the table (schema, name). An empty schema is the default one.
table_schema = IF(LENGTH($1) = 0, DATABASE(), CONVERT($1 USING utf8mb4))
	AND table_name = CONVERT($2 USING utf8mb4)

-- name: exists
-- Whether a table exists, and whether a schema does.
SELECT EXISTS (SELECT 1 FROM information_schema.tables WHERE {is_table}),
	EXISTS (SELECT 1 FROM information_schema.schemata WHERE schema_name = CONVERT($3 USING utf8mb4));

-- name: columns
SELECT column_name,
	CONCAT_WS(' ', data_type, IF(is_nullable = 'NO', 'not null', NULL), IF(column_key = 'PRI', 'primary key', NULL))
FROM information_schema.columns WHERE {is_table};

-- name: is_read_only
SELECT {read_only};

-- name: writable
-- The condition of a write that may come from the cache, without a read that has checked the session.
@@autocommit AND NOT {read_only} AND {same_tables}

-- name: fields
{read_only}, IF({same_tables}, IF(@@autocommit, s.version, 0), -1), s.floor, {now},
	l.name, l.rev, l.kind, l.lim, l.last, l.until, l.changed

-- name: header
-- One row, even if the state table is empty.
(SELECT 1 AS one) AS c LEFT JOIN {state} AS s ON s.one = 1

-- name: load
SELECT {fields}, l.state FROM {header} LEFT JOIN {lock} AS l ON l.k IN ($1);

-- name: load_initialized
-- The same without a derived table, which takes a fifth of the time. It returns nothing if the state table is empty.
SELECT {fields}, l.state FROM {state} AS s LEFT JOIN {lock} AS l ON l.k IN ($1) WHERE s.one = 1;

-- name: may_insert
-- The conditions for a grant that do not depend on the name's row: the state row s, the deadline $8 and the session.
s.one = 1 AND s.version = 2 AND {now} BETWEEN s.floor + 1 AND $8 AND {writable}
	AND LOCATE('SIMULTANEOUS', @@sql_mode) = 0

-- name: has_no_queue
-- Whether a row has neither waiters nor a reservation.
(state = '{}' OR LEFT(state, 10) = '{"holds":[' AND LOCATE('"line":[', state) = 0)

-- name: duplicate_is_free
until <= VALUES(changed) AND last < VALUES(changed) AND {has_no_queue}

-- name: follow_rev
-- The other assignments of an upsert, whose first has set the revision $3 if it grants the row. They see its result, except
-- in the SQL mode that may_insert refuses.
kind = IF(rev = $3, $4, kind), lim = IF(rev = $3, $5, lim), last = IF(rev = $3, VALUES(last), last),
	until = IF(rev = $3, VALUES(until), until), changed = IF(rev = $3, VALUES(changed), changed),
	state = IF(rev = $3, VALUES(state), state)

-- name: acquire
-- Grants a free name ($1 key, $2 name, $3 rev, $4 kind, $5 limit, $6 further tokens, $7 TTL, $8 deadline, $9 to $11 the
-- constant parts of the state). The token is the current time, which LAST_INSERT_ID reports; 0 means not granted.
{nowait} INSERT INTO {lock} (k, name, rev, kind, lim, last, until, changed, state)
SELECT $1, $2, $3, $4, $5, {now} + $6, {now} + $7, LAST_INSERT_ID({now}),
	CONCAT($9, {now}, ',"top":', {now} + $6, $10, {now} + $7, ',"since":', {now}, $11)
FROM {state} AS s WHERE {may_insert} {skip_locked}
ON DUPLICATE KEY UPDATE rev = IF(LAST_INSERT_ID(IF({duplicate_is_free}, VALUES(changed), 0)) > 0, $3, rev), {follow_rev};

-- name: reacquirable
-- Whether a row is free, and the deadline $8 has not passed. The floor is NULL if the tables have another layout.
{now} BETWEEN GREATEST(until - 1, last, (SELECT floor FROM {state} WHERE one = 1 AND version = 2 {skip_locked})) + 1 AND $8
	AND {has_no_queue} AND {writable}

-- name: granted_state
-- The column state, from the token on.
{now}, ',"top":', {now} + $6, $9, {now} + $7, ',"since":', {now}, $10

-- name: reacquire_one
-- Grants the row $1 if it is free ($2 the beginning of its state, $3 rev, $4 kind, $5 limit, $6 further tokens, $7 TTL,
-- $8 deadline, $9 and $10 the other constant parts of the state). The token is the current time, which LAST_INSERT_ID
-- reports.
{update} {unlocked} SET rev = $3, kind = $4, lim = $5, last = {now} + $6, until = {now} + $7,
	changed = LAST_INSERT_ID({now}), state = CONCAT($2, {granted_state})
WHERE {selected} AND {reacquirable};

-- name: reacquire
-- The same for the lists $1 and $2. LAST_INSERT_ID reports a tag, which is the lower 31 bits of the time, and below it
-- the written rows as a mask of 32 bits. A value with another tag is left from an earlier statement. The time is
-- recovered from the tag and the deadline, so it must not be too far before that.
{update} {unlocked} SET
	rev = IF(LAST_INSERT_ID(IF(LAST_INSERT_ID() >> 32 = {now} & 2147483647, LAST_INSERT_ID(), ({now} & 2147483647) << 32)
		| 1 << FIELD(k, $1) - 1), $3, $3),
	kind = $4, lim = $5, last = {now} + $6, until = {now} + $7, changed = {now},
	state = CONCAT(ELT(FIELD(k, $1), $2), {granted_state})
WHERE {selected} AND {reacquirable} AND {now} >= $8 - 2147483647;

-- name: upsert
-- The same, but it also inserts the rows that are missing. It is only for MariaDB. $11 has the positions in the lists. Each
-- row sets its bit of the mask, and a duplicate that is not free clears it again. The bits beyond the lists mean nothing.
{nowait} INSERT INTO {lock} (k, name, rev, kind, lim, last, until, changed, state)
SELECT ELT(v.i, $1), ELT(v.i, $1),
	IF(LAST_INSERT_ID(({now} & 2147483647) << 32 | LAST_INSERT_ID() & 4294967295 | 1 << v.i - 1), $3, $3),
	$4, $5, {now} + $6, {now} + $7, {now}, CONCAT(ELT(v.i, $2), {granted_state})
FROM {state} AS s, ($11) AS v WHERE {may_insert} AND {now} >= $8 - 2147483647
ON DUPLICATE KEY UPDATE
	rev = IF({duplicate_is_free}, $3, IF(LAST_INSERT_ID(LAST_INSERT_ID() & ~(1 << FIELD(k, $1) - 1)), rev, rev)), {follow_rev};

-- name: released
-- The columns of a row without its only hold. The queue stays as it is.
until = 0, changed = {now},
	state = IF(LOCATE('"line":[', state), CONCAT('{', SUBSTRING(state, LOCATE('"line":[', state))), '{}')

-- name: sole_hold
-- The kind, ID and token of a row's first hold, and the row's last token. See shortcut_solerelease.go.
CONCAT(SUBSTRING_INDEX(state, ',"top":', 1), ' ', last)

-- name: release_one
-- Removes the only hold of the row $1, which $2 identifies, and sets the last token to $3 and the revision to $4. It
-- succeeds although waiters have joined since the row was cached.
{update} {unlocked} SET rev = $4, last = $3, {released}
WHERE {selected} AND until > {now} AND {sole_hold} = $2 AND {writable};

-- name: release
-- The same for the lists $1 to $3. It reports the written rows as reacquire does, with the tag $5.
{update} {unlocked} SET
	rev = IF(LAST_INSERT_ID(IF(LAST_INSERT_ID() >> 32 = $5, LAST_INSERT_ID(), $5 << 32) | 1 << FIELD(k, $1) - 1), $4, $4),
	last = ELT(FIELD(k, $1), $3), {released}
WHERE {selected} AND until > {now} AND {sole_hold} = ELT(FIELD(k, $1), $2) AND {writable};

-- name: swap_one
-- Writes the row $1 if the clock is between $10 and $11, and either its revision is $2 or it begins with its base ($12
-- to $14). With a base, of length $15, the state $9 is only what replaces that.
{update} {unlocked} SET
	state = CONCAT($9, IF($15 = 0, X'', SUBSTRING(state, $15 + 1))),
	rev = $3 + (rev <> $2), kind = $4, lim = $5, last = $6, until = $7, changed = $8
WHERE {selected} AND {now} BETWEEN $10 AND $11 AND {writable}
	AND (rev = $2 OR $15 > 0 AND LEFT(state, $15) = $12 AND last = $13 AND lim = $14);

-- name: swap
-- Writes those of the rows $1 whose revision is unchanged, if the clock is between $3 and $4. The derived table $2 has the
-- new values. LAST_INSERT_ID reports the rows that were written, as a bit mask.
{update} {unlocked} STRAIGHT_JOIN ($2) AS v ON v.k = l.k
SET l.rev = IF(LAST_INSERT_ID(LAST_INSERT_ID() | v.mask) > 0, v.rev, v.rev), l.kind = v.kind, l.lim = v.lim,
	l.last = v.last, l.until = v.until, l.changed = v.changed, l.state = v.state
WHERE {selected} AND l.rev = v.was AND {now} BETWEEN $3 AND $4 AND {writable};

-- name: unreserved
LEFT(state, 15) <> '{"reservation":'

-- name: join
-- Appends the waiter $3 to the row $1 and gives it the revision $2, if the row has no reservation, ends with its queue, lacks
-- the ID $4 and has the kind $5, and the deadline $6 has not passed. The column changed stays, since grace periods may count
-- from it.
{update} {unlocked} SET rev = $2, state = CONCAT(LEFT(state, LENGTH(state) - 2), ',', $3, ']}')
WHERE {selected} AND kind = $5 AND last < $6 AND {now} <= $6 AND LOCATE($4, state) = 0 AND {writable}
	AND {unreserved} AND RIGHT(state, 3) = '}]}' AND LOCATE('"line":[', state) > 0
	AND LOCATE('":[', state, LOCATE('"line":[', state) + 8) = 0;

-- name: extend
-- Renews holds in the row $1 and gives it the revision $2, if they are unchanged and the first has not expired at $3. The
-- last one then expires at $4. See shortcut_conflict.go.
{update} {unlocked} SET rev = $2, until = GREATEST(until, $4), changed = {now}, state = {extended}
WHERE {selected} AND {now} < $3 AND {unchanged} AND {writable};

-- name: extend_waiting
-- The same, but it waits for a locked row. See busy_rowwait.go.
{update_waiting} {lock} SET rev = $2, until = GREATEST(until, $4), changed = {now}, state = {extended}
WHERE k = $1 AND {now} < $3 AND {unchanged} AND {writable};

-- name: insert
{nowait} INSERT IGNORE INTO {lock} (k, name, rev, kind, lim, last, until, changed, state)
SELECT k, name, rev, kind, lim, last, until, changed, state FROM ($2) AS v
WHERE {now} BETWEEN $3 AND $4 AND NOT {read_only};

-- name: insert_one
-- The same for one row, without a derived table. It has the arguments of swap_one, and the name $15.
{nowait} INSERT IGNORE INTO {lock} (k, name, rev, kind, lim, last, until, changed, state)
SELECT $1, $15, $3, $4, $5, $6, $7, $8, $9 FROM DUAL WHERE {now} BETWEEN $10 AND $11 AND NOT {read_only};

-- name: revisions
SELECT k, rev FROM {lock} WHERE k IN ($1);

-- name: unlocked_revisions
SELECT k, rev FROM {lock} FORCE INDEX (PRIMARY) WHERE k IN ($1) FOR UPDATE SKIP LOCKED;

-- name: alive
SELECT id FROM {process} WHERE until > {now} AND id IN ($1);

-- name: heartbeat
INSERT INTO {process} (id, until) SELECT $1, {now} + $2 FROM DUAL WHERE NOT {read_only}
ON DUPLICATE KEY UPDATE until = {now} + $2;

-- name: boundary
-- The key that is $3 rows into the range from $1 to $2.
SELECT k FROM {lock} WHERE k >= $1 AND k < $2 ORDER BY k LIMIT 1 OFFSET $3;

-- name: is_result
(kind = 7 AND LEFT(state, 31) = '{"holds":[{"kind":7,"id":"kept/')

-- name: reserve
-- Reserves the row $1 for the time $3 and gives it the revision $2, unless it has a reservation or a result. It waits for a
-- locked row. LAST_INSERT_ID reports the end of the reservation. See busy_reservation.go.
{update_waiting} {lock} SET rev = $2,
	state = CONCAT('{"reservation":', LAST_INSERT_ID({now} + $3), IF(state = '{}', '}', CONCAT(',', SUBSTRING(state, 2))))
WHERE k = $1 AND (state = '{}' OR LEFT(state, 2) = '{"') AND {unreserved} AND NOT {is_result} AND {writable};

-- name: list
-- Up to $3 rows of a range that may have holds or waiters.
SELECT {fields}, l.state FROM {header} LEFT JOIN (
	SELECT k FROM {lock} WHERE k >= $1 AND k < $2 AND state <> '{}' AND NOT {is_result} ORDER BY k LIMIT $3
) AS p ON TRUE LEFT JOIN {lock} AS l ON l.k = p.k ORDER BY p.k;

-- name: list_results
-- Up to $3 rows of a range that have a recorded result, expired or not.
SELECT {fields}, l.state FROM {header} LEFT JOIN (
	SELECT k FROM {lock} WHERE k >= $1 AND k < $2 AND {is_result} ORDER BY k LIMIT $3
) AS p ON TRUE LEFT JOIN {lock} AS l ON l.k = p.k ORDER BY p.k;

-- name: unused
-- Up to $3 rows of a range that have not been used for $4. Expired results are left on the server.
SELECT {fields}, IF({is_result}, '{}', l.state) FROM {header} LEFT JOIN (
	SELECT k FROM {lock} WHERE k >= $1 AND k < $2 AND GREATEST(until, changed) < {now} - $4 AND last < {now}
	ORDER BY k LIMIT $3
) AS p ON TRUE LEFT JOIN {lock} AS l ON l.k = p.k ORDER BY p.k;

-- name: raise_floor
UPDATE {state} SET floor = GREATEST(floor, $1) WHERE one = 1 AND NOT {read_only};

-- name: delete
-- Deletes the rows $1 that still have one of the revisions $2.
{delete} l FROM {unlocked} WHERE {selected} AND l.rev IN ($2) AND NOT {read_only};

-- name: delete_heartbeats
{delete} FROM {process} WHERE until < {now} - $1 AND NOT {read_only};

-- name: unsafe_table
-- Why a table does not survive a crash, if it does not.
SELECT engine FROM information_schema.tables WHERE {is_table} AND engine <> 'InnoDB';

-- name: settings
SHOW VARIABLES WHERE variable_name IN ('read_only', 'innodb_read_only', 'transaction_read_only', 'tx_read_only',
	'innodb_flush_log_at_trx_commit', 'log_bin', 'binlog_format', 'sync_binlog', 'wsrep_on', 'wsrep_reject_queries',
	'group_replication_group_name', 'group_replication_single_primary_mode', 'group_replication_consistency');

-- name: galera_ready
SHOW GLOBAL STATUS WHERE variable_name = 'wsrep_ready';

-- name: semi_sync
SHOW GLOBAL STATUS WHERE variable_name IN ('Rpl_semi_sync_master_status', 'Rpl_semi_sync_source_status')
	AND value = 'ON';

-- name: replicas
-- The number of replicas, and whether this user can see the sessions of others.
SELECT (SELECT count(*) FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'),
	EXISTS (SELECT 1 FROM information_schema.user_privileges WHERE privilege_type = 'PROCESS'
		AND CAST(REPLACE(grantee, '''', X'') AS BINARY) = CAST(CURRENT_USER() AS BINARY));

-- name: clock
SELECT {now};
