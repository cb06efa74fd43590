-- Every statement that pawl sends to MySQL and MariaDB. {lock}, {process} and {state} stand for the quoted table names,
-- and {now} for the section of that name.
--
-- All times are microseconds since 1970 on the server's clock: UTC_TIMESTAMP knows no session's time zone. Values are
-- written into the text by mysql.go, at the words in angle brackets, as numbers and as hexadecimal literals: so each
-- statement is one round trip whatever the pool's settings are, nothing is prepared in a session, and no SQL mode,
-- character set or collation can change what a value means.

-- name: now
TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))

-- name: schema
CREATE TABLE IF NOT EXISTS {lock} (
	k       VARBINARY(232) NOT NULL PRIMARY KEY, -- the name, or its first 200 bytes and its SHA-256
	name    LONGBLOB       NOT NULL,             -- exact bytes
	rev     BIGINT         NOT NULL,             -- another number after every change
	kind    INT            NOT NULL,             -- what the name is in use as: driver.Kind
	lim     BIGINT         NOT NULL,             -- of a semaphore
	last    BIGINT         NOT NULL,             -- the largest token reserved
	until   BIGINT         NOT NULL,             -- the last of the holds is over from then on
	changed BIGINT         NOT NULL,             -- when
	state   LONGTEXT CHARACTER SET ascii COLLATE ascii_bin NOT NULL -- the holds and the waiters, as JSON
) ENGINE = InnoDB;

CREATE TABLE IF NOT EXISTS {process} (
	id    VARBINARY(64) NOT NULL PRIMARY KEY,    -- of a driver that waits
	until BIGINT        NOT NULL                 -- from then on it counts as dead, and its waiters with it
) ENGINE = InnoDB;

CREATE TABLE IF NOT EXISTS {state} (
	one     INT    NOT NULL PRIMARY KEY,
	version INT    NOT NULL,                     -- of this layout
	floor   BIGINT NOT NULL                      -- the largest token of all deleted rows
) ENGINE = InnoDB;

INSERT IGNORE INTO {state} (one, version, floor) VALUES (1, 2, 0);

-- name: load
SELECT IF(@@autocommit, s.version, 0), s.floor, {now}, l.name, l.rev, l.kind, l.lim, l.last, l.changed, l.state
FROM {state} AS s LEFT JOIN {lock} AS l ON l.k IN (<keys>) WHERE s.one = 1;

-- name: page
SELECT IF(@@autocommit, s.version, 0), s.floor, {now}, l.name, l.rev, l.kind, l.lim, l.last, l.changed, l.state
FROM {state} AS s LEFT JOIN (
	SELECT * FROM {lock} WHERE k >= <from> AND k > <cursor> AND <below> ORDER BY k LIMIT <n>
) AS l ON TRUE
WHERE s.one = 1 ORDER BY l.k;

-- name: update
SET rev = <rev>, kind = <kind>, lim = <lim>, last = <last>, until = <until>, changed = <changed>, state = <state>
WHERE <where> AND rev = <was> AND <when>;

-- A name that is free, and that nobody waits for, whatever its version is. The numbers of the new hold are made here,
-- and stand in its text for those that only the server knows. Each assignment may see those before it, so that of
-- "last" is the last.

-- name: grab
UPDATE {lock} SET
	state = REPLACE(REPLACE(REPLACE(REPLACE(<state>,
		'-9000000000000000001', GREATEST(last + 1, {now})),
		'-9000000000000000002', GREATEST(last + 1, {now}) + <span> - 1),
		'-9000000000000000003', {now} + <ttl>),
		'-9000000000000000004', {now}),
	rev = <rev>, kind = <kind>, lim = 0,
	changed = {now},
	until = {now} + <ttl>,
	last = LAST_INSERT_ID(GREATEST(last + 1, {now})) + <span> - 1
WHERE k = <k> AND until <= {now} AND LOCATE('"line":[', state) = 0;

-- name: insert
INSERT IGNORE INTO {lock} (k, name, rev, kind, lim, last, until, changed, state) VALUES <rows>;

-- name: living
SELECT id FROM {process} WHERE until > {now} AND id IN (<keys>);

-- name: beat
INSERT INTO {process} (id, until) VALUES (<k>, {now} + <n>)
ON DUPLICATE KEY UPDATE until = VALUES(until);

-- name: floor
UPDATE {state} SET floor = GREATEST(floor, <n>) WHERE one = 1;

-- name: sweep
DELETE FROM {lock} WHERE (k, rev) IN (<pairs>);

-- name: sweep_process
DELETE FROM {process} WHERE until < {now} - <n>;

-- name: fields
SELECT column_name,
	CONCAT(data_type, IF(is_nullable = 'NO', ' not null', ''), IF(column_key = 'PRI', ' primary key', ''))
FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = <table>;
