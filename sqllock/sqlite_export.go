package sqllock

import (
	"context"
	"errors"
	"slices"

	"github.com/pawl-lock/pawl/internal/drivers/migration"
)

// This file reads a SQLite database as a whole, so that pawl migrate can move its contents to another backend.

// Export reads all rows of a SQLite database with default options, for pawl migrate. It is for modules of this tree,
// since the type of the result is internal.
func (d *Driver) Export(ctx context.Context) (db migration.Database, err error) {
	if d.kind != SQLite || d.opts.Table != "pawl_lock" || d.opts.Prefix != "" {
		return db, errors.ErrUnsupported
	}

	header, err := d.read(ctx, "export", []string{""})
	if err != nil {
		return db, err
	}

	var names []string
	err = d.withConn(ctx, "export", never, func(ctx context.Context, c *conn) error {
		rows, err := c.sql.QueryContext(ctx, "SELECT name FROM pawl_lock")
		if err != nil {
			return err
		}
		defer rows.Close()
		for names = nil; rows.Next(); {
			var name string
			if err := rows.Scan(&name); err != nil {
				return err
			}
			names = append(names, name)
		}
		return rows.Err()
	})
	if err != nil {
		return db, err
	}

	db.Moment, db.Floor = header.Moment, header.floor
	for page := range slices.Chunk(names, listPage) {
		s, err := d.read(ctx, "export", page)
		if err != nil {
			return db, err
		}
		for _, r := range s.order {
			if r.err != nil {
				db.Unreadable = append(db.Unreadable, r.Name)
				continue
			}
			r.Purge(s.Now)
			db.Records = append(db.Records, r.Record)
		}
	}
	return db, nil
}
