package fence

// This file has what Do does differently on a member of a MySQL cluster. Such a member may lag, and finds a claim in conflict
// with another member's only when it commits.

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

// cluster is the kind of cluster that a server belongs to.
type cluster uint8

const (
	singleNode cluster = iota
	galera
	group // Group Replication
)

// findCluster examines a server of the MySQL dialect. One that refuses to say counts as a member of a group: the result is
// cached, and a wrong "no" could lose updates, while a wrong "yes" only costs a statement.
func findCluster(ctx context.Context, db sqltx.Conn) (cluster, error) {
	var variable string
	// These are the session's variables and the global ones. On Percona XtraDB Cluster, only a session has wsrep_on. A session
	// can turn that off, but not the provider.
	err := db.Row(ctx, "SHOW VARIABLES WHERE variable_name IN ('group_replication_group_name', 'wsrep_on', 'wsrep_provider') "+
		"AND LENGTH(value) > 0 AND value NOT IN ('OFF', 'none')", nil, &variable, new(string))
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return singleNode, nil
	case sqlerr.Of(err).MySQL != 0:
		return group, nil
	case strings.HasPrefix(variable, "wsrep_"):
		return galera, nil
	}
	return group, err
}

// claimAndRunInGroup is claimAndRun with the savepoint of Whole before the claim. Group Replication rolls back a claim that
// conflicts with another member's commit, and never reports that if the next statement is SAVEPOINT.
func (t knownTable) claimAndRunInGroup(ctx context.Context, tx sqltx.Tx, leases pawl.Leases, work func() error) error {
	// The savepoint detects a rollback only if InnoDB is already part of the transaction. The query ensures that, and
	// must take no snapshot. So it reads no row, and has NOW(): a query cache takes one for each query that it may store.
	table, err := t.quoted()
	if err == nil {
		err = tx.Row(ctx, "SELECT COUNT(*) FROM "+table+" WHERE 1 = 0 AND NOW() IS NULL", nil, new(int))
	}
	if err != nil {
		return fmt.Errorf("fence: claim %s: %w", quotedNames(leases), err)
	}

	var claimErr error
	err = sqltx.Whole(ctx, t.Dialect, tx, func() error {
		claimErr = t.claimFirst(ctx, tx, leases)
		if claimErr != nil {
			return claimErr
		}
		return work()
	})
	if claimErr != nil { // No work has run, so the outcome is known even if the savepoint is gone.
		return claimErr
	}
	return err
}

// keepOnlyClaim undoes the work of a function that has failed with workErr, so that the claim can be committed alone. If it
// returns an error, the transaction must be rolled back, and that error is the attempt's.
func (t knownTable) keepOnlyClaim(ctx context.Context, tx sqltx.Tx, leases pawl.Leases, workErr error) error {
	if isConflict(workErr) {
		return workErr
	}

	_, err := tx.Exec(ctx, "ROLLBACK TO SAVEPOINT pawl_work") // that of sqltx.Whole
	if err == nil && t.cluster == group {                     // There the claims have been undone too.
		err = t.claimEach(ctx, tableClaim{tx: tx}, leases)
	}

	const notInEngine = 1181 // Group Replication has rolled the transaction back, for another member's claim.
	switch {
	case err == nil, isConflict(err):
		return err
	case sqlerr.Of(err).MySQL == notInEngine:
		return fmt.Errorf("fence: %s: %w: %w", quotedNames(leases), ErrReadFirst, err)
	case errors.Is(err, ErrStale):
		return errors.Join(workErr, err)
	case ctx.Err() != nil, errors.Is(err, sql.ErrTxDone), sqltx.Answered(err):
		return workErr // The function, its context or the server has ended the transaction. Whole finds out which.
	}
	return checkedFailure(workErr, err) // The connection is lost, so the claim cannot be committed.
}

// checkedFailure returns the error of an attempt whose function has failed, given the result of committing its claim alone.
func checkedFailure(workErr, commitErr error) error {
	switch {
	case commitErr == nil:
		return workErr
	case isConflict(commitErr):
		return commitErr
	}
	return fmt.Errorf("%w (it may have read outdated rows, since its claim was not confirmed: %v)", workErr, commitErr)
}
