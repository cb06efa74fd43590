package location

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

func TestOpen(t *testing.T) {
	for location, want := range map[string]struct {
		kind  sqltx.Dialect
		where string
	}{
		"postgres://me:s3cret@h:1/x?sslmode=disable":  {sqltx.PostgreSQL, "h:1/x"},
		"postgresql://me:s3cret@h/x":                  {sqltx.PostgreSQL, "h:5432/x"},
		"mysql://me:s3cret@h/x?tls=false":             {sqltx.MySQL, "h:3306/x"},
		"MariaDB://me:s3cret@[::1]:2/x":               {sqltx.MySQL, "[::1]:2/x"},
		"mysql://me:s3cret@/x?socket=/run/m&tls=true": {sqltx.MySQL, "/run/m/x"},
	} {
		db, kind, where, err := Open(location, File{})
		if err != nil || kind != want.kind || where != want.where {
			t.Errorf("%s: %v, %q, %v", location, kind, where, err)
			continue
		}
		db.Close()
	}
	for _, location := range []string{
		"", "h:s3cret", "redis://me:s3cret@h", "postgres://me:s3cret@h:port/x", "postgres://me:s3cret%zz@h/x",
		"mysql://me:s3cret@h", "mysql://me:s3cret@h/a/b", "mysql://me:s3cret@h/x?timeout=s3cret%zz",
		"mysql://me:s3cret@[/x", "postgres://user:/s3cret@h:5/db", "postgres://user:12/s3cret@h:5/db",
		"mysql://user:/s3cret@h:5", "mysql://user:12/s3cret@h:5/db", "postgres://user:12/s3cret@h",
		"mysql://user:p%s3cret@h:5/db", "postgres://user:p%s3cret@h:5/db", "postgres://u@h/db?password=s3cret&port=x",
		"host=h password=s3cret port=x", "sqlite:///x.db",
	} {
		_, _, _, err := Open(location, File{})
		if err == nil || !errors.Is(err, driver.ErrInvalid) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%q: %v", location, err)
		}
	}
}

// Between us and a database on another machine stands somebody who speaks no TLS, and asks for the password.
func TestManInTheMiddle(t *testing.T) {
	t.Parallel()
	postgres := func(c net.Conn) {
		io.ReadFull(c, make([]byte, 8))              // may we have TLS?
		c.Write([]byte("N"))                         // no
		c.Write([]byte{'R', 0, 0, 0, 8, 0, 0, 0, 3}) // your password, in clear text
	}
	mysql := func(c net.Conn) { // protocol 10, without CLIENT_SSL among the capabilities
		greeting := "\x0a8.0.1\x00\x01\x00\x00\x0012345678\x00\x0f\xa2\x21\x02\x00\x08\x00\x15" +
			strings.Repeat("\x00", 10) +
			"123456789012\x00mysql_native_password\x00"
		c.Write(append([]byte{byte(len(greeting)), 0, 0, 0}, greeting...))
	}
	for _, c := range []struct {
		url  string // 0.0.0.0 is this machine to Linux, and not to us
		man  func(net.Conn)
		says bool
	}{
		{"postgres://me:secret@0.0.0.0:PORT/db", postgres, false},
		{"postgres://me:secret@0.0.0.0:PORT/db?sslmode=prefer", postgres, true},
		{"postgres://me:secret@localhost:PORT/db", postgres, true},
		{"postgres:///db?user=me&password=secret&host=0.0.0.0&port=PORT", postgres, false},
		{"mysql://me:secret@0.0.0.0:PORT/db", mysql, false},
		{"mysql://me:secret@0.0.0.0:PORT/db?timeout=1s", mysql, false},
		{"mysql://me:secret@0.0.0.0:PORT/db?tls=false", mysql, true},
		{"mysql://me:secret@127.0.0.1:PORT/db", mysql, true},
	} {
		if said := overheard(t, c.url, c.man); len(said) > 0 != c.says {
			t.Errorf("%s: we said %q", c.url, said)
		}
	}
}

// overheard is what a client of a URL says to a man in the middle, after his words.
func overheard(t *testing.T, url string, man func(net.Conn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	said := make(chan string)
	go func() {
		var all string
		for {
			c, err := l.Accept()
			if err != nil {
				said <- all
				return
			}
			man(c)
			c.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
			b, _ := io.ReadAll(c)
			c.Close()
			all += string(b)
		}
	}()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	db, _, _, err := Open(strings.Replace(url, "PORT", port, 1), File{})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Second)
	defer stop()
	if db.PingContext(ctx) == nil {
		t.Error("there is no server")
	}
	l.Close()
	return <-said
}
