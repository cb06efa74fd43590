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
// The table has one row for each resource that was ever claimed, and pawl never deletes a row. Even a very old row is
// needed, because nothing else rejects a holder that was paused for that long. Delete a row only together with the
// resource itself, when no transaction can write to the resource any more.
type Table struct {
	Dialect Dialect // required by Claim; Do detects it

	// Name is "table" or "schema.table", of letters, digits and underscores. Default: "pawl_fence".
	//
	// Name the schema (on MySQL, the database) if the writers of a resource can have different current schemas, as
	// after USE or with another search_path. Otherwise each schema has its own high-water marks, and a stale holder can
	// be admitted.
	Name string

	// Idle is how long a transaction may go without sending a statement after its claim. After that time the server
	// ends the transaction, so that a paused holder does not block the next one. Default: a minute.
	//
	// If the session already has a timeout for idle transactions, Do uses the shorter of the two. Claim keeps any such
	// timeout of the session or the transaction, even a longer one.
	//
	// Idle works only on PostgreSQL. On MariaDB, set idle_write_transaction_timeout, and on MySQL, set wait_timeout.
	Idle time.Duration
}

// ErrReadFirst reports that a transaction read before it claimed, and that another transaction has claimed the resource
// since that read. The other transaction may have written, so what this one has read is outdated, and so is its
// snapshot. Roll back, and retry with the claim as the first statement.
var ErrReadFirst = errors.New("the transaction has read before it claimed")

const defaultTable = "pawl_fence"

// maxResource is the maximum length of a resource's name in bytes, on every database.
const maxResource = 1024

// Claim raises the high-water mark of resource to the lease's token inside tx and locks its row, so that claims of one
// resource are serialized until tx ends. A rollback undoes the claim. Claim blocks while another transaction has locked
// the row, until ctx ends.
//
// It returns [ErrStale] if a newer hold has claimed ([*StaleError]) or the lease has ended or is nil, and [ErrNoToken]
// for a lease without a token. The high-water mark is then unchanged, and the caller must roll back. Claim fails on a
// read-only server, even for a MySQL administrator whom that server would let write. Any other error is the database's;
// retry the transaction after a deadlock or a serialization failure.
//
// Claim must be the first statement of tx. Under READ COMMITTED it only has to precede the reads that the work depends
// on. At higher isolation levels, which include MySQL's default, an earlier read takes a snapshot that would hide the
// previous holder's writes. On SQLite, begin tx with BEGIN IMMEDIATE.
//
// If tx has read too early, and another transaction has claimed since, Claim returns [ErrReadFirst] on MySQL and
// SQLite. On PostgreSQL above READ COMMITTED, it returns the serialization failure 40001. At those levels of
// PostgreSQL, a claim that had to wait for another one gets 40001 too.
//
// In two cases, even a claim that comes first can get ErrReadFirst. One is a server that takes the snapshot at BEGIN,
// such as TiDB. The other is MariaDB with innodb_snapshot_isolation, if tx is serializable and the claim had to wait.
//
// On PostgreSQL, Claim limits how long tx may be idle from then on, unless the caller has set a limit: see
// [Table.Idle].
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
