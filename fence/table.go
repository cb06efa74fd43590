package fence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

// Dialect identifies a SQL dialect.
type Dialect = sqltx.Dialect

// The dialects.
const (
	SQLite     = sqltx.SQLite     // 3.24 or later
	MySQL      = sqltx.MySQL      // and MariaDB, with InnoDB
	PostgreSQL = sqltx.PostgreSQL // and compatible databases
)

// Table stores high-water marks in the database whose rows they guard, so that a claim and its work are committed
// together or not at all. It is plain data and safe for concurrent use. Claims need the privileges SELECT, INSERT and
// UPDATE.
//
// The table is separate from those of sqllock, so a long transaction does not block the renewal of any lease.
//
// It has one row for each resource that was ever claimed, and pawl never deletes one. No age makes that safe: the row
// is the only thing that rejects a holder which was paused for that long. Delete a row only together with the resource
// itself, when no transaction can write to it any more.
type Table struct {
	Dialect Dialect // required by Claim; Do detects it

	// Name is "table" or "schema.table", of letters, digits and underscores. Default: "pawl_fence".
	//
	// Name the schema (on MySQL, the database) if the writers of a resource can be in different ones, as after USE or
	// with another search_path. Otherwise each schema has its own high-water marks, and a stale holder can be admitted.
	Name string

	// Idle is how long a transaction may go without sending a statement after its claim. After that the server ends it, so
	// that a paused holder does not block the next one. Do keeps a shorter timeout of the session, and Claim keeps any
	// that the session or the transaction has. Default: a minute. PostgreSQL only; on MariaDB set
	// idle_write_transaction_timeout, and on MySQL wait_timeout.
	Idle time.Duration
}

// ErrReadFirst reports that a transaction read before it claimed, and that another has claimed, and possibly written,
// since. What it has read is outdated, and so is its snapshot. Roll back and retry with the claim first.
var ErrReadFirst = errors.New("the transaction has read before it claimed")

const defaultTable = "pawl_fence"

// maxResource is the maximum length of a resource's name in bytes, on every database.
const maxResource = 1024

// Claim raises the high-water mark of resource to the lease's token inside tx and locks its row, so that claims of one
// resource are serialized until tx ends. A rollback undoes the claim. Claim blocks while another transaction has locked
// the row, until ctx ends.
//
// It returns [ErrStale] if a newer hold has claimed ([*StaleError]) or the lease has ended or is nil, and [ErrNoToken]
// for a lease without a token. The high-water mark is then unchanged, and the caller must roll back. A read-only server
// is an error, also for an administrator of MySQL. Any other error is the database's; retry the transaction after a
// deadlock or a serialization failure.
//
// Claim must be the first statement of tx. Under READ COMMITTED it only has to precede the reads that the work depends
// on. At higher isolation levels, which include MySQL's default, an earlier snapshot would hide the previous holder's
// writes. A transaction that read too early and was overtaken by another claim gets [ErrReadFirst] on MySQL and
// SQLite. On PostgreSQL above READ COMMITTED it gets the serialization failure 40001, as does a claim that had to
// wait. On SQLite, use BEGIN IMMEDIATE.
//
// On a server that takes the snapshot at BEGIN, such as TiDB, even a claim that comes first can get ErrReadFirst. So can
// a serializable one that had to wait on MariaDB with innodb_snapshot_isolation.
//
// On PostgreSQL, Claim limits how long tx may be idle from then on, unless the caller has: see [Table.Idle].
//
// A holder that runs several transactions must claim in each. A transaction under several locks claims each resource
// with its own lease, before any other read, and in the order of their names, as [Do] does.
func (t Table) Claim(ctx context.Context, tx *sql.Tx, resource string, l Lease) error {
	return t.claimStd(ctx, tx, resource, l, asWriter)
}

// ClaimShared is Claim for a reader under a read lock: see the package documentation. It writes and locks the row as
// Claim does, so tx must not be read-only, and the transactions that read one resource are serialized.
func (t Table) ClaimShared(ctx context.Context, tx *sql.Tx, resource string, l Lease) error {
	return t.claimStd(ctx, tx, resource, l, asReader)
}

func (t Table) claimStd(ctx context.Context, tx *sql.Tx, resource string, l Lease, mode claimMode) error {
	shared := mode != asWriter
	if tx == nil {
		return t.ClaimIn(ctx, nil, resource, l, shared)
	}
	return t.ClaimIn(ctx, sqltx.StdTx(tx), resource, l, shared)
}

// ClaimIn is [Table.Claim], or [Table.ClaimShared] if shared is set, in a transaction of another client library: see
// [sqltx.StdConn].
func (t Table) ClaimIn(ctx context.Context, tx sqltx.Conn, resource string, l Lease, shared bool) error {
	if tx == nil {
		return fmt.Errorf("fence: %q: no transaction: %w", resource, pawl.ErrInvalid)
	}
	return t.claim(ctx, tableClaim{tx: tx, resource: strings.Clone(resource), shared: shared}, l)
}

// claim completes c with the table and the lease, and runs it.
func (t Table) claim(ctx context.Context, c tableClaim, l Lease) (err error) {
	c.table, err = t.quoted()
	if err != nil {
		return err
	}
	if err := checkResource(c.resource); err != nil {
		return err
	}

	c.Proof, err = Show(c.resource, l)
	if err != nil {
		return Refused(l, err)
	}

	switch {
	case t.Dialect != MySQL:
		err = c.upsert(ctx, t)
	case c.single:
		err = c.mysqlUpsert(ctx)
	default:
		err = c.mysqlCheckingSnapshot(ctx)
	}
	if err == nil || errors.Is(err, ErrStale) {
		return Refused(l, err)
	}
	return fmt.Errorf("fence: claim %q: %w", c.resource, err)
}

func checkResource(r string) error {
	if r == "" || len(r) > maxResource || !utf8.ValidString(r) || strings.ContainsRune(r, 0) {
		return fmt.Errorf("fence: resource name %.40q: it must be 1 to %d bytes of UTF-8 without NUL: %w", r,
			maxResource, pawl.ErrInvalid)
	}
	return nil
}

func (t Table) quoted() (string, error) {
	name, err := t.Dialect.Table(cmp.Or(t.Name, defaultTable))
	if err != nil {
		return "", fmt.Errorf("fence: %w: %w", err, pawl.ErrInvalid)
	}
	return name, nil
}
