package storeurl

// This file reads the DSN of go-sql-driver/mysql. TestDSNsAreReadAsByTheirLibrary in sqllock/internal/location compares
// it with that library, and lists the deliberate differences.

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"strings"

	"github.com/pawl-lock/pawl/internal/lazyregexp"
)

// mysqlDSN has the parts of [user[:password]@][network[(address)]]/database[?query], as they are written.
type mysqlDSN struct{ user, password, network, address, database, query string }

// mysqlPattern matches a DSN, such as app:secret@tcp(db:3306)/shop?tls=true.
// Without an address, a network must be one that the library knows, or user:password@host/database would match.
var mysqlPattern = lazyregexp.New(
	`(?s)^(?:([^:]*)(?::(.*))?@)?(?:([\w-]*)\((.*)\)|(tcp|unix))?/([^/?]*)(\?.*)?$`)

// The groups of mysqlPattern, with their parts of that example.
const (
	userGroup        = iota + 1 // app
	passwordGroup               // secret
	networkGroup                // tcp, before an address in parentheses
	addressGroup                // db:3306
	bareNetworkGroup            // instead of the previous two, a network without an address, as in app@tcp/shop
	databaseGroup               // shop
	queryGroup                  // ?tls=true
)

// cutMySQL splits s, and reports whether it is a DSN. A path alone, such as /database, is none.
func cutMySQL(s string) (mysqlDSN, bool) {
	m := mysqlPattern().FindStringSubmatch(s)
	if m == nil {
		return mysqlDSN{}, false
	}

	d := mysqlDSN{
		user:     m[userGroup],
		password: m[passwordGroup],
		network:  m[networkGroup] + m[bareNetworkGroup], // At least one of them is empty.
		address:  m[addressGroup],
		database: m[databaseGroup],
		query:    m[queryGroup],
	}
	return d, d.address != "" || m[networkGroup] != "" || strings.Contains(s, "@")
}

var queryEscaper = strings.NewReplacer("@", "%40", "#", "%23", ";", "%3B")

// url returns the mysql:// URL of d.
func (d mysqlDSN) url() (string, error) {
	if d.mayShowPassword() {
		return "", errSecret
	}
	u := &URL{Scheme: "mysql", User: d.user, Password: d.password, Path: "/" + d.database}
	if name, err := url.PathUnescape(d.database); err == nil {
		u.Path = "/" + name
	}
	query := queryEscaper.Replace(d.query)
	switch d.network {
	case "", "tcp", "tcp4", "tcp6":
		u.Hosts = []string{mysqlHost(d.address)}
	case "unix":
		socket := "?socket=" + escape(cmp.Or(d.address, "/tmp/mysql.sock")) // the library's default
		query = strings.TrimSuffix(socket+"&"+strings.TrimPrefix(query, "?"), "&")
	default:
		return "", errors.New("the network of a MySQL DSN must be tcp or unix. " +
			"With a dial function of your own, open the pool yourself and pass it to sqllock.New")
	}
	return u.Encode() + query, nil
}

// mayShowPassword reports whether d has an @ that may be the real end of its login, as in user:pass@/word@host.
func (d mysqlDSN) mayShowPassword() bool {
	return strings.Contains(d.database, "@") ||
		strings.Contains(d.address, "@") && d.network != "unix" ||
		strings.Contains(d.query, "@") && d.address == ""
}

// mysqlHost returns a TCP address as the host of a URL.
func mysqlHost(address string) string {
	switch isIPv6 := strings.Contains(address, ":") && net.ParseIP(address) != nil; {
	case isIPv6:
		return "[" + address + "]"
	case address == "", address[0] == ':':
		return "127.0.0.1" + address
	}
	return address
}
