-- The statements for PostgreSQL. Each is a transaction of its own.
--
-- {lock}, {process} and {state} stand for the quoted table names, {read_only} for the condition of package role, and any
-- other word in braces for an earlier section. {durable} always holds, and makes the commit wait for the disk even if the
-- session has synchronous_commit off. {same_tables} is the condition of package origin, and {state_name} a literal.
-- Times are microseconds since 1970 on the server's clock. Lists are passed as JSON or as the text of an array, so that
-- the statements need no array types of a particular Go driver and their text never changes.

-- name: now
-- EXTRACT would compute with the type numeric, which is slower. A double is exact to the microsecond until 2106.
(date_part('epoch', clock_timestamp()) * 1000000)::bigint

-- name: schema
CREATE TABLE IF NOT EXISTS {lock} (
	k       BYTEA   NOT NULL PRIMARY KEY, -- the name, or its first 200 bytes and its SHA-256
	name    BYTEA   NOT NULL,             -- exact bytes
	rev     BIGINT  NOT NULL,             -- a new random number after every change
	kind    INTEGER NOT NULL,             -- the kind of lock: driver.Kind
	lim     BIGINT  NOT NULL,             -- the capacity of a semaphore
	last    BIGINT  NOT NULL,             -- the largest token reserved
	until   BIGINT  NOT NULL,             -- when the last hold expires
	changed BIGINT  NOT NULL,             -- when the row was written
	state   TEXT    NOT NULL              -- the holds and the waiters, as JSON
);

CREATE TABLE IF NOT EXISTS {process} (
	id    TEXT   NOT NULL PRIMARY KEY,    -- of a driver that has waiters
	until BIGINT NOT NULL                 -- when its heartbeat expires
);

CREATE TABLE IF NOT EXISTS {state} (
	one     INTEGER NOT NULL PRIMARY KEY,
	version INTEGER NOT NULL,             -- of this layout
	floor   BIGINT  NOT NULL              -- the largest token of all deleted rows
);

-- name: initialize
INSERT INTO {state} (one, version, floor) VALUES (1, 2, 0) ON CONFLICT (one) DO NOTHING;

-- name: handshake
SELECT current_setting('server_version_num')::int, pg_backend_pid(), current_setting('max_connections')::int, {origin}, {now};

-- name: exists
-- Whether a table (schema, name) exists, and whether a schema does. An empty schema is the default one.
SELECT to_regclass(CASE WHEN $1::text = '' THEN '' ELSE quote_ident($1::text) || '.' END || quote_ident($2::text))
	IS NOT NULL, EXISTS (SELECT FROM pg_namespace WHERE nspname::text = $3::text);

-- name: columns
SELECT a.attname, format_type(a.atttypid, NULL) || CASE WHEN a.attnotnull THEN ' not null' ELSE '' END ||
	CASE WHEN a.attnum = ANY (i.indkey::int2[]) THEN ' primary key' ELSE '' END
FROM pg_attribute AS a LEFT JOIN pg_index AS i ON i.indrelid = a.attrelid AND i.indisprimary
WHERE a.attnum > 0 AND NOT a.attisdropped AND a.attrelid =
	to_regclass(CASE WHEN $1::text = '' THEN '' ELSE quote_ident($1::text) || '.' END || quote_ident($2::text));

-- name: is_read_only
SELECT {read_only};

-- name: version
-- That of the state row s, or why it does not count: see snapshot.scan.
CASE WHEN NOT {same_tables} THEN -1 WHEN s.version IS NULL AND row_security_active({state_name}) THEN -2 ELSE s.version END

-- name: fields
{read_only}, {version}, s.floor, c.now, l.name, l.rev, l.kind, l.lim, l.last, l.until, l.changed

-- name: header
-- One row, even if the state table is empty.
(SELECT {now} AS now) AS c LEFT JOIN {state} AS s ON s.one = 1

-- name: keys
-- The planner must not see how many there are, or it plans each execution anew.
ANY ((SELECT $1::bytea[])::bytea[])

-- name: load
SELECT {fields}, l.state FROM {header} LEFT JOIN {lock} AS l ON l.k = {keys};

-- name: granted
-- The columns of a row that acquire has granted, from the revision on.
$3::bigint, $4::int, $5::bigint, c.now + $6::bigint, c.now + $7::bigint, c.now,
	concat($9::text, c.now, ',"top":', c.now + $6::bigint, $10::text, c.now + $7::bigint, ',"since":', c.now, $11::text)

-- name: may_grant
c.version = 2 AND c.floor < c.now AND c.now <= $8::bigint AND {durable}

-- name: acquire
-- Grants a free name ($1 key, $2 name, $3 rev, $4 kind, $5 limit, $6 further tokens, $7 TTL, $8 deadline, $9 to $11 the
-- constant parts of the state). The token is the current time. It reads the row once, and returns that and whether it has
-- written it. A refusal locks nothing.
WITH c AS (
	SELECT {version} AS version, s.floor, {now} AS now, l.name, l.rev, l.kind, l.lim, l.last, l.until, l.changed, l.state
	FROM {state} AS s LEFT JOIN {lock} AS l ON l.k = $1::bytea WHERE s.one = 1
), inserted AS (
	INSERT INTO {lock} (k, name, rev, kind, lim, last, until, changed, state)
	SELECT $1::bytea, $2::bytea, {granted} FROM c WHERE {may_grant} AND c.rev IS NULL
	ON CONFLICT (k) DO NOTHING RETURNING 1
), updated AS (
	UPDATE {lock} AS l SET (rev, kind, lim, last, until, changed, state) = ({granted})
	FROM c WHERE l.k = (
		SELECT k FROM {lock} WHERE k = $1::bytea AND rev = c.rev AND {may_grant} AND c.until <= c.now AND c.last < c.now
			AND (c.state = '{}' OR substr(c.state, 1, 10) = '{"holds":[' AND strpos(c.state, '"line":[') = 0)
		FOR UPDATE SKIP LOCKED
	) RETURNING 1
)
SELECT FALSE, c.*, (EXISTS (SELECT FROM inserted) OR EXISTS (SELECT FROM updated))::int FROM c;

-- name: merged_keys
-- The keys $1 and their positions. The planner must not see how many there are, or it plans each execution anew. The
-- condition always holds, but makes it expect one row, and so use the index in all but the smallest tables.
(SELECT * FROM unnest((SELECT $1::bytea[])) WITH ORDINALITY AS x(k, i) WHERE i + 0 = i) AS v

-- name: merged_result
-- Which of the rows $1 were written by w, as a bit mask, and the others.
SELECT FALSE, {version}, s.floor, c.now, l.name, l.rev, l.kind, l.lim, l.last, l.until, l.changed, l.state, m.mask
FROM c CROSS JOIN (SELECT COALESCE(bit_or(1::bigint << (i::int - 1)), 0) AS mask FROM w) AS m
LEFT JOIN {state} AS s ON s.one = 1
LEFT JOIN LATERAL (
	SELECT l.* FROM {merged_keys}, LATERAL (SELECT * FROM {lock} WHERE k = v.k LIMIT 1) AS l
	WHERE m.mask >> (v.i::int - 1) & 1 = 0 OFFSET 0
) AS l ON TRUE

-- name: merged_grant
-- The columns of a row that is granted to the position v.i, from the revision on.
$3::bigint, $4::int, $5::bigint, c.now + $6::bigint, c.now + $7::bigint, c.now,
	concat(($2::text[])[v.i], c.now, ',"top":', c.now + $6::bigint, $9::text, c.now + $7::bigint, ',"since":', c.now, $10::text)

-- name: may_grant_merged
c.now <= $8::bigint AND c.now > (SELECT floor FROM {state} WHERE one = 1 AND version = 2) AND {same_tables} AND {durable}

-- name: grant_free_rows
UPDATE {lock} AS l SET (rev, kind, lim, last, until, changed, state) = ({merged_grant})
FROM c, {merged_keys}, LATERAL (
	SELECT k FROM {lock} WHERE k = v.k AND until <= c.now AND last < c.now
		AND (state = '{}' OR substr(state, 1, 10) = '{"holds":[' AND strpos(state, '"line":[') = 0)
	FOR UPDATE SKIP LOCKED
) AS f
WHERE l.k = f.k AND {may_grant_merged}
RETURNING v.i

-- name: reacquire
-- Grants those of the rows $1 that are free ($2 the beginnings of their states, $3 rev, $4 kind, $5 limit, $6 further
-- tokens, $7 TTL, $8 deadline, $9 and $10 the other constant parts of the state). The token is the current time.
WITH c AS (SELECT {now} AS now), w AS ({grant_free_rows})
{merged_result};

-- name: brief_wait
-- It always holds, and makes the statement fail if it has waited that long for a lock.
set_config('lock_timeout', '250ms', true) <> ''

-- name: upsert
-- The same, but it also inserts the rows that are missing. An insert waits for an uncommitted row with its key, but only
-- briefly. The inserts come first and in the order of their keys, so two of these statements cannot deadlock.
WITH c AS (SELECT {now} AS now), inserted AS (
	INSERT INTO {lock} (k, name, rev, kind, lim, last, until, changed, state)
	SELECT v.k, v.k, {merged_grant} FROM c, {merged_keys}
	WHERE (SELECT rev FROM {lock} WHERE k = v.k) IS NULL AND {may_grant_merged} AND {brief_wait} ORDER BY v.k
	ON CONFLICT (k) DO NOTHING RETURNING array_position($1::bytea[], k) AS i
), updated AS (
	{grant_free_rows}
), w AS (SELECT i FROM inserted UNION ALL SELECT i FROM updated)
{merged_result};

-- name: release
-- Frees those of the rows $1 that still have their revision in $2, if the clock is between $6 and $7. $3 has their last
-- tokens. $4 is the new revision, $5 the time, and $8 synchronous_commit for this transaction, or ''.
WITH c AS (
	SELECT {now} AS now, CASE WHEN $8::text <> '' THEN set_config('synchronous_commit', $8::text, true) <> '' ELSE {durable} END
), w AS (
	UPDATE {lock} AS l SET rev = $4::bigint, last = ($3::bigint[])[v.i], until = 0, changed = $5::bigint, state = '{}'
	FROM {merged_keys}, LATERAL (
		SELECT k FROM {lock} WHERE k = v.k AND rev = ($2::bigint[])[v.i] FOR UPDATE SKIP LOCKED
	) AS f
	WHERE l.k = f.k AND (SELECT now BETWEEN $6::bigint AND $7::bigint FROM c) AND {same_tables}
	RETURNING v.i
)
{merged_result};

-- name: release_one
-- The same for one row. Most of what a statement costs is the setup of its plan, so this one returns nothing.
UPDATE {lock} SET rev = $4::bigint, last = $3::bigint, until = 0, changed = $5::bigint, state = '{}'
WHERE k = (
	SELECT k FROM {lock} WHERE k = $1::bytea AND rev = $2::bigint AND {now} BETWEEN $6::bigint AND $7::bigint AND {same_tables}
		AND CASE WHEN $8::text <> '' THEN set_config('synchronous_commit', $8::text, true) <> '' ELSE {durable} END
	FOR UPDATE SKIP LOCKED
);

-- name: swap_one
-- Writes the row $1 if the clock is between $10 and $11, and either its revision is $2 or it begins with its base ($12
-- to $14). $15 is synchronous_commit for this transaction, or ''. With the write it sends the
-- notifications $16. It returns nothing if it has written, and otherwise the current row. See shortcut_conflict.go for the base.
WITH w AS (
	UPDATE {lock} SET kind = $4::bigint, lim = $5::bigint, last = $6::bigint, until = $7::bigint, changed = $8::bigint,
		rev = $3::bigint + (rev <> $2::bigint)::int,
		state = $9::text || CASE WHEN $12::text = '' THEN '' ELSE substr(state, length($12::text) + 1) END
	WHERE k = (
		SELECT k FROM {lock} WHERE k = $1::bytea AND {now} BETWEEN $10::bigint AND $11::bigint AND {same_tables}
			AND (rev = $2::bigint OR $12::text <> '' AND left(state, length($12::text)) = $12::text
				AND last = $13::bigint AND lim = $14::bigint)
			AND CASE WHEN $15::text <> '' THEN set_config('synchronous_commit', $15::text, true) <> '' ELSE {durable} END
		FOR UPDATE SKIP LOCKED
	) RETURNING (SELECT COUNT(pg_notify(x.c, x.p)) FROM json_to_recordset($16::json) AS x(c text, p text))
)
SELECT {fields}, l.state FROM {header} LEFT JOIN {lock} AS l ON l.k = $1::bytea WHERE NOT EXISTS (SELECT FROM w);

-- name: swap
-- Writes those of the rows $1 whose revision is unchanged, if the clock is between $3 and $4, and sends their
-- notifications ($2). A row whose previous revision is 0 is inserted. It returns the keys that it has written.
WITH v AS (
	SELECT decode(x.k, 'hex') AS k, decode(x.name, 'hex') AS name, x.was, x.rev, x.kind, x.lim,
		x.last, x.until, x.changed, x.state
	FROM json_to_recordset($1::json) AS x(k text, name text, was bigint, rev bigint, kind int, lim bigint,
		last bigint, until bigint, changed bigint, state text)
	WHERE {now} BETWEEN $3::bigint AND $4::bigint AND {same_tables} AND {durable}
), unlocked AS (
	SELECT v.*, l.k AS locked FROM v, LATERAL (
		SELECT k FROM {lock} WHERE k = v.k AND rev = v.was FOR UPDATE SKIP LOCKED
	) AS l WHERE v.was <> 0
), updated AS (
	UPDATE {lock} AS l SET rev = u.rev, kind = u.kind, lim = u.lim, last = u.last, until = u.until,
		changed = u.changed, state = u.state
	FROM unlocked AS u WHERE l.k = ANY (ARRAY(SELECT locked FROM unlocked)) AND l.k = u.k AND l.rev = u.was
	RETURNING l.k
), inserted AS (
	INSERT INTO {lock} (k, name, rev, kind, lim, last, until, changed, state)
	SELECT k, name, rev, kind, lim, last, until, changed, state FROM v WHERE was = 0 ORDER BY k
	ON CONFLICT (k) DO NOTHING RETURNING k
)
SELECT d.k, (
	SELECT COUNT(pg_notify(x.c, x.p)) FROM json_to_recordset($2::json) AS x(k text, c text, p text)
		WHERE decode(x.k, 'hex') = d.k
) FROM (SELECT k FROM updated UNION ALL SELECT k FROM inserted) AS d;

-- name: join
-- Appends the waiter $3 to the row $1 and gives it the revision $2, if the row has no reservation, ends with its queue, lacks
-- the ID $4 and has the kind $5, and the deadline $6 has not passed. $7 is synchronous_commit for this transaction, or ''. It
-- returns the row and whether it has written it. Each use of a long column decompresses it, so the inner query makes one copy.
WITH w AS (
	UPDATE {lock} AS l SET rev = $2::bigint, state = left(f.state, -2) || ',' || $3::text || ']}'
	FROM (
		SELECT state || '' AS state FROM {lock}
		WHERE k = $1::bytea AND kind = $5::int AND last < $6::bigint AND {now} <= $6::bigint AND {same_tables}
			AND CASE WHEN $7::text <> '' THEN set_config('synchronous_commit', $7::text, true) <> '' ELSE {durable} END
		LIMIT 1 FOR UPDATE SKIP LOCKED
	) AS f
	WHERE l.k = $1::bytea AND strpos(f.state, $4::text) = 0 AND left(f.state, 15) <> '{"reservation":'
		AND split_part(f.state, '"line":[', 2) LIKE '{%}]}' AND strpos(split_part(f.state, '"line":[', 2), '":[') = 0
	RETURNING l.*
)
SELECT {fields}, l.state, COALESCE(l.rev = $2::bigint, FALSE)::int FROM {header} LEFT JOIN (
	SELECT * FROM w UNION ALL SELECT * FROM {lock} WHERE k = $1::bytea AND NOT EXISTS (SELECT FROM w)
) AS l ON TRUE;

-- name: extend
-- Renews holds in the row $1 and gives it the revision $2, if they are unchanged and the first has not expired at $3. The
-- last one then expires at $4. See shortcut_conflict.go.
UPDATE {lock} SET rev = $2::bigint, until = GREATEST(until, $4::bigint), changed = {now}, state = {extended}
WHERE k = (
	SELECT k FROM {lock} WHERE k = $1::bytea AND {now} < $3::bigint AND {unchanged} AND {same_tables} AND {durable}
	FOR UPDATE SKIP LOCKED
);

-- name: awaited
-- Selects the row $1 for an UPDATE that waits briefly if it is locked. Above READ COMMITTED such a wait would end in a
-- serialization failure, so there a locked row is skipped.
k = $1::bytea AND {same_tables} AND {brief_wait} AND (
	current_setting('transaction_isolation') IN ('read committed', 'read uncommitted')
	OR EXISTS (SELECT FROM {lock} WHERE k = $1::bytea FOR UPDATE SKIP LOCKED)
)

-- name: extend_waiting
-- The same as extend, but it waits for a locked row. See busy_rowwait.go.
UPDATE {lock} SET rev = $2::bigint, until = GREATEST(until, $4::bigint), changed = {now}, state = {extended}
WHERE {awaited} AND {now} < $3::bigint AND {unchanged} AND {durable};

-- name: notify
SELECT pg_notify($1, $2);

-- name: alive
SELECT id FROM {process} WHERE until > {now} AND id = ANY (ARRAY(SELECT json_array_elements_text($1::json)));

-- name: heartbeat
INSERT INTO {process} (id, until) VALUES ($1, {now} + $2) ON CONFLICT (id) DO UPDATE SET until = excluded.until;

-- name: boundary
-- The key that is $3 rows into the range from $1 to $2.
SELECT k FROM {lock} WHERE k >= $1::bytea AND k < $2::bytea ORDER BY k LIMIT 1 OFFSET $3::bigint;

-- name: is_result
(kind = 7 AND substr(state, 1, 31) = '{"holds":[{"kind":7,"id":"kept/')

-- name: reserve
-- Reserves the row $1 for the time $3 and gives it the revision $2, unless it has a reservation or a result. It waits for a
-- locked row, and not for the disk. It returns the row and whether it has written it. See busy_reservation.go.
WITH w AS (
	UPDATE {lock} SET rev = $2::bigint,
		state = concat('{"reservation":', {now} + $3::bigint, CASE WHEN state <> '{}' THEN ',' END, substr(state, 2))
	WHERE {awaited} AND (state = '{}' OR left(state, 2) = '{"') AND left(state, 15) <> '{"reservation":' AND NOT {is_result}
		AND set_config('synchronous_commit', 'off', true) <> ''
	RETURNING *
)
SELECT {fields}, l.state, COALESCE(l.rev = $2::bigint, FALSE)::int FROM {header} LEFT JOIN (
	SELECT * FROM w UNION ALL SELECT * FROM {lock} WHERE k = $1::bytea AND NOT EXISTS (SELECT FROM w)
) AS l ON TRUE;

-- name: list
-- Up to $3 rows of a range that may have holds or waiters.
SELECT {fields}, l.state FROM {header} LEFT JOIN (
	SELECT * FROM {lock} WHERE k >= $1::bytea AND k < $2::bytea AND state <> '{}' AND NOT {is_result}
	ORDER BY k LIMIT $3::bigint
) AS l ON TRUE ORDER BY l.k;

-- name: list_results
-- Up to $3 rows of a range that have a recorded result, expired or not.
SELECT {fields}, l.state FROM {header} LEFT JOIN (
	SELECT * FROM {lock} WHERE k >= $1::bytea AND k < $2::bytea AND {is_result}
	ORDER BY k LIMIT $3::bigint
) AS l ON TRUE ORDER BY l.k;

-- name: unused
-- Up to $3 rows of a range that have not been used for $4. Expired results are left on the server.
SELECT {fields}, CASE WHEN {is_result} THEN '{}' ELSE l.state END FROM {header} LEFT JOIN (
	SELECT * FROM {lock} WHERE k >= $1::bytea AND k < $2::bytea
		AND GREATEST(until, changed) < (SELECT {now}) - $4::bigint AND last < (SELECT {now})
	ORDER BY k LIMIT $3::bigint
) AS l ON TRUE ORDER BY l.k;

-- name: raise_floor
UPDATE {state} SET floor = GREATEST(floor, $1) WHERE one = 1;

-- name: delete
-- Deletes the rows $1 that still have one of the revisions $2.
DELETE FROM {lock} WHERE k = ANY (ARRAY(
	SELECT k FROM {lock} WHERE k = {keys} AND rev = ANY (ARRAY(SELECT json_array_elements_text($2::json)::bigint))
	FOR UPDATE SKIP LOCKED
));

-- name: delete_heartbeats
DELETE FROM {process} WHERE until < {now} - $1;

-- name: unsafe_table
-- Why a table (schema, name) does not survive a crash, if it does not.
SELECT 'not logged' FROM pg_class WHERE relpersistence <> 'p' AND oid =
	to_regclass(CASE WHEN $1::text = '' THEN '' ELSE quote_ident($1::text) || '.' END || quote_ident($2::text));

-- name: schemas
-- The schemas with a lock table of a name, and whether (schema, name) is that one. An application's own table of that name
-- has no state table beside it.
SELECT n.nspname, t.oid IS NOT DISTINCT FROM own.oid
FROM pg_class AS t JOIN pg_namespace AS n ON n.oid = t.relnamespace,
	to_regclass(CASE WHEN $1::text = '' THEN '' ELSE quote_ident($1::text) || '.' END || quote_ident($2::text)) AS own (oid)
WHERE t.relname = $2::text::name AND (t.oid = own.oid OR t.relkind IN ('r', 'p') AND t.relpersistence <> 't' AND
	EXISTS (SELECT FROM pg_class WHERE relname = ($2::text || '_state')::name AND relnamespace = n.oid))
ORDER BY n.nspname;

-- name: row_security
-- Whether policies decide which rows of a table (schema, name) this user sees.
SELECT row_security_active(oid) FROM pg_class WHERE oid =
	to_regclass(CASE WHEN $1::text = '' THEN '' ELSE quote_ident($1::text) || '.' END || quote_ident($2::text));

-- name: settings
SELECT name, setting FROM pg_settings
WHERE name IN ('fsync', 'max_wal_senders', 'synchronous_commit', 'synchronous_standby_names', 'transaction_read_only')
UNION ALL SELECT 'standby', pg_is_in_recovery()::text;

-- name: replicas
SELECT count(*) FROM pg_stat_replication;

-- name: clock
SELECT {now};
