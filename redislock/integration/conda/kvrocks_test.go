//go:build unix

// Package conda tests redislock on Kvrocks, which "make deps-conda" installs.
package conda

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/plain"
)

var discard = slog.New(slog.DiscardHandler)

// start runs a Kvrocks server until the test ends, and returns its address.
func start(t *testing.T) string {
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(addr)
	servers := cmp.Or(os.Getenv("PAWL_SERVERS"), os.ExpandEnv("$HOME/.cache/pawl/servers"))
	dir := t.TempDir()
	cmd := exec.Command(filepath.Join(servers, "kvrocks", "bin", "kvrocks"), "--bind", "127.0.0.1", "--port", port,
		"--workers", "4", "--dir", dir)
	server, err := testkit.Start(cmd, filepath.Join(dir, "output"))
	if err != nil {
		t.Fatalf("%v (run make deps-conda)", err)
	}
	t.Cleanup(server.Kill)
	err = server.Await(func() error {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

func TestKvrocksConformance(t *testing.T) {
	t.Parallel()
	url := "redis://" + start(t)
	drivertest.Run(t, drivertest.Harness{
		Open:  func(t testing.TB) driver.Driver { return locktest.Open(t, url, &redislock.Options{Logger: discard}) },
		Kinds: testkit.AllKinds, MinTTL: 2 * time.Second, WriterFirst: true, Polls: true,
	})
}

func TestKvrocksConformanceOfPlainKeys(t *testing.T) {
	t.Parallel()
	url := "redis://" + start(t)
	drivertest.Run(t, drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			d, err := plain.Open(t.Context(), url, &plain.Options{Fenced: true, Logger: discard})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { d.Close() })
			return d
		},
		Kinds: []driver.Kind{driver.Exclusive}, MinTTL: 2 * time.Second, Polls: true,
	})
}

// Unlike Open, New has not probed the server when the first lock wants a subscription.
func TestKvrocksDoesNotCrashTheCallersClient(t *testing.T) {
	t.Parallel()
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{start(t)}, ForceSingleClient: true,
		DisableCache: true})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	d := redislock.New(client, &redislock.Options{Logger: discard})
	defer d.Close()
	locks := pawl.New(d)
	defer locks.Close()
	err = locks.Mutex("m").Do(t.Context(), func(ctx context.Context) error {
		time.Sleep(2 * time.Second) // A subscription would receive its heartbeat.
		return ctx.Err()
	})
	if err != nil {
		t.Error(err)
	}
}
