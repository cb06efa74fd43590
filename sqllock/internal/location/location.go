// Package location opens the database that a URL names.
package location

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
)

const forms = "write postgres://user:password@host:5432/database, mysql://user:password@host:3306/database, or " +
	"sqlite:///path/to/file.db"

// Open makes a pool, without any I/O. where names the server or the file. Errors never show the location, since it has
// a password.
func Open(location string, file File) (db *sql.DB, kind sqltx.Dialect, where string, err error) {
	if path, ok := sqlitePath(location); ok {
		db, where, err = openSQLite(path, file)
		return db, sqltx.SQLite, where, err
	}
	location, u, err := parse(location)
	if err != nil {
		return nil, 0, "", bad(err)
	}
	switch u.Scheme {
	case "postgres", "postgresql":
		kind = sqltx.PostgreSQL
		db, where, err = openPostgres(location, u)
	case "mysql", "mariadb":
		kind = sqltx.MySQL
		db, where, err = openMySQL(u)
	default:
		err = fmt.Errorf("URLs of the scheme %q are not supported: %s: %w: %w", u.Scheme, forms, driver.ErrInvalid,
			errors.ErrUnsupported)
	}
	if err != nil {
		return nil, 0, "", err
	}
	db.SetMaxOpenConns(10)
	db.SetMaxIdleConns(3)
	db.SetConnMaxIdleTime(5 * time.Minute)
	return db, kind, where, nil
}

// parse returns location as a URL for the client library: normalized, with other clients' parameters translated, and
// with TLS by default.
func parse(location string) (string, *storeurl.URL, error) {
	location, err := storeurl.Normalize(location)
	if err != nil {
		return "", nil, err
	}
	u, err := storeurl.Parse(location)
	if err != nil {
		return "", nil, err
	}
	if changed, err := translate(u); err != nil {
		return "", nil, err
	} else if changed {
		location = u.Encode()
	}
	location = storeurl.Secured(location)
	u, err = storeurl.Parse(location)
	return location, u, err
}

// invalidParameter names the first parameter of u that check rejects. The client libraries' own errors may contain
// the password.
func invalidParameter(u *storeurl.URL, check func(query string) error) error {
	for _, name := range slices.Sorted(maps.Keys(u.Params)) {
		if check(url.Values{name: u.Params[name]}.Encode()) != nil {
			return bad(fmt.Errorf("the parameter %.40q has an invalid value, or names an unreadable file", name))
		}
	}
	return bad(errors.New("its parameters are invalid in this combination"))
}

// bad says what is wrong with a URL, and how to write one.
func bad(cause error) error {
	return fmt.Errorf("bad URL (%w): %s: %w", cause, forms, driver.ErrInvalid)
}

func openPostgres(location string, u *storeurl.URL) (*sql.DB, string, error) {
	c, err := pgx.ParseConfig(location)
	if err != nil {
		return nil, "", invalidParameter(u, func(query string) error {
			_, err := pgx.ParseConfig("postgres://localhost/?" + query)
			return err
		})
	}
	certificates := stdlib.OptionBeforeConnect(followCertificates(c, u.Params))
	db := sql.OpenDB(&postgresConnector{config: *c, options: []stdlib.OptionOpenDB{certificates}})
	return db, fmt.Sprintf("%s/%s", net.JoinHostPort(c.Host, fmt.Sprint(c.Port)), c.Database), nil
}

// variablePattern matches what can be the name of a system variable, and not the camelCase or hyphenated parameters of
// other clients.
var variablePattern = regexp.MustCompile(`^[@a-z0-9_.]+$|^[@A-Z0-9_.]+$|^[@\w.]*_[@\w.]*$`)

func openMySQL(u *storeurl.URL) (*sql.DB, string, error) {
	database, socket := strings.TrimPrefix(u.Path, "/"), u.Take("socket")
	switch {
	case database == "" || strings.Contains(database, "/"):
		return nil, "", bad(errors.New("it names no database"))
	case socket == "" && len(u.Hosts) != 1:
		return nil, "", bad(errors.New("it names no host, or several"))
	}
	c := mysql.NewConfig()
	if len(u.Params) > 0 {
		var err error
		c, err = mysql.ParseDSN("/?" + u.Params.Encode())
		if err != nil {
			return nil, "", invalidParameter(u, func(query string) error {
				_, err := mysql.ParseDSN("/?" + query)
				return err
			})
		}
		// The driver sends every other parameter to the server as SET name=value.
		for name := range c.Params {
			if !variablePattern.MatchString(name) {
				return nil, "", bad(fmt.Errorf("%.40q is neither a parameter of go-sql-driver/mysql (such as tls, "+
					"timeout, charset) nor a system variable", name))
			}
		}
	}
	c.User, c.Passwd, c.DBName = u.User, u.Password, database
	c.Net = "unix"
	c.Addr = socket
	if socket == "" {
		c.Net, c.Addr = "tcp", u.Addresses("3306")[0]
	}
	c.Timeout = cmp.Or(c.Timeout, mysqlDialTimeout)
	c.Logger = &mysql.NopLogger{} // it would write to the standard error
	connector, err := mysql.NewConnector(c)
	if err != nil {
		return nil, "", bad(errors.New("go-sql-driver/mysql does not take its parameters"))
	}
	return sql.OpenDB(connector), c.Addr + "/" + database, nil
}
