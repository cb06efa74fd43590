package input

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func TestURLs(t *testing.T) {
	t.Parallel()
	for url, word := range map[string]string{
		"redis://h":                      "scheme",
		"etcd://u:se%cret@h":             "special character",
		"etcd://":                        "host",
		"etcd://h,,i":                    "host",
		"etcd://h:":                      "port",
		"etcd://h:1,i:":                  "port",
		"etcd://:secret@h":               "user",
		"etcd://user@h":                  "user",
		"etcd://h?x=secret":              "unknown parameter",
		"etcd://h?ca=/x":                 "etcds",
		"etcds://h?cert=/x":              "cert and key",
		"etcds://h?ca=/does/not/exist":   "/does/not/exist",
		"etcd://user:secret@h?tls=false": "unknown parameter",
	} {
		_, err := etcdlock.Open(t.Context(), url, nil)
		if !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("%s: %v", url, err)
		}
		says(t, err, word)
	}
	if _, err := etcdlock.New(nil, nil).Inspect(t.Context(), "x"); !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("a nil client: %v", err)
	}
}

// Nobody, a web server, and somebody who never responds.
func TestOpenSaysWhyThereIsNoEtcd(t *testing.T) {
	t.Parallel()
	open := func(addr string) error {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		begun := time.Now()
		_, err := etcdlock.Open(ctx, "etcd://user:secret@"+addr, nil)
		if took := time.Since(begun); took > 3*time.Second+testTimeout/2 {
			t.Errorf("Open took %v", took)
		}
		if err2 := func() error { _, err := etcdlock.Open(ctx, "etcd://"+addr, nil); return err }(); err2 == nil {
			t.Errorf("Open of %s without a login: no error", addr)
		}
		return err
	}
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	says(t, open(addr), addr)

	web, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer web.Close()
	go http.Serve(web, http.NotFoundHandler())
	says(t, open(web.Addr().String()), web.Addr().String())

	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	says(t, open(silent.Addr().String()), silent.Addr().String())
}
