package sqllock

import (
	"context"
	"database/sql"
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
func (m mysql) examineSources(ctx context.Context, c *conn, l *checkup.List) {
	query := "SHOW REPLICA STATUS"
	if m.product == mysqlserver.MariaDB {
		query = "SHOW ALL REPLICAS STATUS" // Otherwise it omits the channels that have a name.
	}
	channels, err := c.channels(ctx, query)
	switch {
	case sqlerr.Of(err).MySQL != 0: // The user lacks a privilege, which the error names, or the server lacks the statement.
		l.Fine(checkup.Replication, "not checked: whether this server is a writable replica: %v", err)
		return
	case err != nil:
		cannotTell(l, checkup.Replication, checkup.Remedy(err, "see the error"), err)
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

	const remedy = "name the primary, and set read_only on its replicas; " +
		"if this server was promoted, run STOP REPLICA and RESET REPLICA ALL for each old channel"
	switch {
	case len(running) > 0:
		l.Warn(checkup.Replication, remedy, "this server accepts writes, but replicates from %s: "+
			"a lock can have a holder on each server", strings.Join(running, ", "))
	case len(stopped) > 0:
		l.Fine(checkup.Replication, "replication from %s is stopped, so this server is a promoted or a paused replica: %s",
			strings.Join(stopped, ", "), remedy)
	}
}

// channelStatus is a row of SHOW REPLICA STATUS, by the names that its columns have in MySQL.
type channelStatus map[string]string

// mysqlColumnNames translates the columns of MariaDB.
var mysqlColumnNames = strings.NewReplacer("Master", "Source", "Slave", "Replica")

func (s channelStatus) source() string { return net.JoinHostPort(s["Source_Host"], s["Source_Port"]) }

// isStopped reports whether neither thread runs. An error stops only one of them.
func (s channelStatus) isStopped() bool {
	return s["Replica_IO_Running"] == "No" && s["Replica_SQL_Running"] == "No"
}

// channels runs a query for the status of the replication channels. Its columns depend on the server's version.
func (c *conn) channels(ctx context.Context, query string) (channels []channelStatus, err error) {
	err = c.run(ctx, query, nil, func(text string, _ []any) error {
		rows, err := c.sql.QueryContext(ctx, text)
		if err != nil {
			return err
		}
		defer rows.Close()

		for rows.Next() {
			channel, err := scanChannel(rows)
			if err != nil {
				return err
			}
			channels = append(channels, channel)
		}
		return rows.Err()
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
