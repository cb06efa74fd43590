package zklock

import (
	"cmp"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/zklock/internal/session"
)

// Stranger is a node in a lock's directory that pawl or other clients of the lock do not honour.
//
// Deprecated: Use [Options.Logger], which receives the same fields.
type Stranger struct {
	Path    string // of the directory
	Node    string // the child's name
	Trouble string // what may go wrong
}

// New returns a driver over a connection, which stays the caller's: [Driver.Close] leaves it and its session open. New
// does no I/O; a bad option is returned by the first call. The locks are below [Options.Root]. Other ephemeral nodes of
// the session do not count towards [Options.MaxSessionBytes].
//
// Deprecated: Use [Open]. The client library's own connections notice a silent server only after all leases have expired,
// resolve host names once, and never reconnect to a server that was restored from a backup. Each watched hold also
// costs a goroutine here.
func New(conn *zk.Conn, opts *Options) *Driver {
	d, err := newDriver(*cmp.Or(opts, &Options{}))
	var connErr error
	d.session, connErr = session.Borrow(conn, d.opts.ACL)
	if connErr != nil {
		err = invalid("%v", connErr)
	} else {
		d.servers = []string{conn.Server()}
	}
	d.session.DeleteIdleContainers(d.belongsToLock, d.holds.dirs)
	d.life.ConfigErr = err
	return d
}
