package doctor

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
	"github.com/pawl-lock/pawl/sqllock/internal/mysqlserver"
)

// This file finds a replica of MySQL or MariaDB that accepts writes, as they do by default. It grants locks of which its
// source knows nothing.

// examineSources checks whether a writable server replicates from another. A channel that is stopped gets only advice,
// since a replica that was promoted often keeps one.
//
// A member's own group does not count: the statement omits the channels of Group Replication, and Galera has none.
func (db Database) examineSources(ctx context.Context, l *checkup.List, product mysqlserver.Product) {
	channels, keyword, err := db.readChannels(ctx, product)
	switch {
	case sqlerr.Of(err).MySQL != 0: // The user lacks a privilege, which the error names, or the server lacks the statement.
		l.Fine(checkup.Replication, "not checked: whether this server is a writable replica: %v", err)
		return
	case err != nil:
		CannotTell(l, checkup.Replication, checkup.Remedy(err, "see the error"), err)
		return
	}

	var running, stopped []string
	for _, channel := range channels {
		if channel.isStopped() {
			stopped = append(stopped, channel.source())
		} else {
			running = append(running, channel.source())
		}
	}

	remedy := fmt.Sprintf("name the primary, and set read_only on its replicas; "+
		"if this server was promoted, wait until it has applied its relay log, which a reset deletes, "+
		"and then run STOP %[1]s and RESET %[1]s ALL for each old channel", keyword)
	const exception = "; accept this warning if all processes lock on this server, " +
		"as on a primary that replicates only other databases, or on the active server of a two-way pair"
	switch {
	case len(running) > 0:
		l.Warn(checkup.Replication, remedy+exception, "this server accepts writes, but replicates from %s: "+
			"a lock can have a holder on each server", strings.Join(running, ", "))
	case len(stopped) > 0:
		l.Fine(checkup.Replication, "replication from %s is stopped, so this server is a promoted or a paused replica: %s",
			strings.Join(stopped, ", "), remedy)
	}
}

// readChannels returns the replication channels, and the keyword of this server's statements about them: REPLICA, or
// SLAVE on MySQL before 8.0.22. It does not go by the version, since a proxy may report one of its own.
func (db Database) readChannels(ctx context.Context, product mysqlserver.Product) (channels []channelStatus, keyword string, err error) {
	if product == mysqlserver.MariaDB {
		channels, err = db.channels(ctx, "SHOW ALL REPLICAS STATUS") // Without ALL it omits the channels that have a name.
		return channels, "REPLICA", err
	}

	const syntaxError = 1064
	channels, err = db.channels(ctx, "SHOW REPLICA STATUS")
	if sqlerr.Of(err).MySQL != syntaxError {
		return channels, "REPLICA", err
	}

	channels, err = db.channels(ctx, "SHOW SLAVE STATUS")
	return channels, "SLAVE", err
}

// channelStatus is a row of SHOW REPLICA STATUS, by the names that its columns have in MySQL.
type channelStatus map[string]string

// mysqlColumnNames translates the columns of MariaDB and of SHOW SLAVE STATUS.
var mysqlColumnNames = strings.NewReplacer("Master", "Source", "Slave", "Replica")

func (s channelStatus) source() string { return net.JoinHostPort(s["Source_Host"], s["Source_Port"]) }

// isStopped reports whether neither thread runs. An error stops only one of them.
func (s channelStatus) isStopped() bool {
	return s["Replica_IO_Running"] == "No" && s["Replica_SQL_Running"] == "No"
}

// channels runs a query for the status of the replication channels. Its columns depend on the server's version.
func (db Database) channels(ctx context.Context, query string) (channels []channelStatus, err error) {
	err = db.Conn.Query(ctx, query, func(rows *sql.Rows) error {
		channel, err := scanChannel(rows)
		if err != nil {
			return err
		}
		channels = append(channels, channel)
		return nil
	})
	return channels, err
}

func scanChannel(rows *sql.Rows) (channelStatus, error) {
	columns, err := rows.Columns()
	if err != nil {
		return nil, err
	}

	values := make([]any, len(columns))
	for i := range values {
		values[i] = new(sql.NullString)
	}
	if err := rows.Scan(values...); err != nil {
		return nil, err
	}

	channel := make(channelStatus)
	for i, column := range columns {
		channel[mysqlColumnNames.Replace(column)] = values[i].(*sql.NullString).String
	}
	return channel, nil
}
