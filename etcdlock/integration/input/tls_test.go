package input

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func TestTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cert, key := certtest.Files(t, dir)
	c := etcdtest.Start(t, etcdtest.Options{TLS: &etcdtest.TLS{Cert: cert, Key: key}})
	d := suite.Open(t, "etcds://"+c.Members[0].Addr+"/locks?ca="+cert, nil)
	p, r := enter(t, d, "x")
	if _, err := p.Try(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	if err := d.Release(t.Context(), r.Hold, driver.End{}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	_, err := etcdlock.Open(ctx, "etcds://"+c.Members[0].Addr+"/locks", nil)
	says(t, err, c.Members[0].Addr)
	if !errors.Is(err, driver.ErrDenied) {
		t.Errorf("with an unknown authority: got %v, want ErrDenied", err)
	}
	_, err = etcdlock.Open(ctx, "etcd://"+c.Members[0].Addr+"/locks", nil)
	says(t, err, c.Members[0].Addr)
}

// A TLS error in the middle of a request is a lost connection, and no refused certificate: the request was applied.
func TestCorruptedTLSRecord(t *testing.T) {
	t.Parallel()
	cert, key := certtest.Files(t, t.TempDir())
	c := etcdtest.Start(t, etcdtest.Options{TLS: &etcdtest.TLS{Cert: cert, Key: key}})
	network := testkit.StartProxy(t, c.Members[0].Addr)
	var armed, sent atomic.Bool
	network.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up && len(data) > 100 && armed.Swap(false) { // larger than a ping or a window update
			sent.Store(true)
		} else if w != testkit.Up && sent.Swap(false) {
			data[min(len(data)-1, 10)]++ // in the first record, after its header
		}
		return testkit.Pass
	})
	d := suite.Open(t, "etcds://"+network.Addr+"/locks?ca="+cert, nil)
	p, r := enter(t, d, strings.Repeat("x", 100))
	if _, err := p.Try(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	armed.Store(true)
	if err := d.Release(t.Context(), r.Hold, driver.End{}); driver.Certain(err) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}

func TestRenewedCertificatesAreUsed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cert, key := certtest.Files(t, dir)
	member := etcdtest.Start(t, etcdtest.Options{}).Members[0]
	addr := certtest.Relay(t, member.Addr, cert, key)
	query := "/locks?ca=" + cert + "&cert=" + cert + "&key=" + key
	locks := pawl.New(suite.Open(t, "etcds://"+addr+query, nil))
	defer locks.Close()
	certtest.Files(t, dir)
	member.Restart()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := locks.Mutex("a").Do(ctx, func(context.Context) error { return nil }); err != nil {
		t.Error(err)
	}
	_, err := etcdlock.Open(t.Context(), "etcds://"+strings.Replace(addr, "127.0.0.1", "localhost", 1)+query, nil)
	if !errors.Is(err, driver.ErrDenied) {
		t.Errorf("with a certificate for another name: got %v, want ErrDenied", err)
	}
}
