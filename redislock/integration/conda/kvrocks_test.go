//go:build unix

// Package conda tests redislock on Kvrocks, which "make deps-conda" installs.
package conda

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redisfence"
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
	err = server.Await(func() error { // While it starts, it can accept a connection and reset it.
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(time.Second))
		fmt.Fprint(c, "PING\r\n")
		_, err = c.Read(make([]byte, 1))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// Its keys expire by the clock, and not by the time at which a script began.
func TestKvrocksIsRefusedForLocksInHashes(t *testing.T) {
	t.Parallel()
	url := "redis://" + start(t)
	for _, layout := range []string{"", "?layout=redisson"} {
		d, err := redislock.Open(t.Context(), url+layout, nil)
		if err == nil {
			d.Close()
		}
		if !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), "layout=plain") {
			t.Errorf("%q: got %v, want ErrInvalid with the remedy", layout, err)
		}
	}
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

// expiringKeys runs f for many holds whose keys expire within two milliseconds, so that some expire during a script.
func expiringKeys(t *testing.T, f func(d *plain.Driver, h driver.Hold)) {
	d, err := plain.Open(t.Context(), "redis://"+start(t), &plain.Options{Logger: discard})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for i := range 1000 {
		h := driver.Hold{Kind: driver.Exclusive, Name: fmt.Sprint("m", i), ID: fmt.Sprint("holder:", i), Permits: 1,
			TTL: time.Duration(1+i%2) * time.Millisecond}
		if err := try(t, d, h); err != nil {
			continue // The request has timed out with its TTL.
		}
		h.TTL = time.Minute
		f(d, h)
	}
}

func try(t *testing.T, d driver.Driver, h driver.Hold) error {
	p, err := d.Enter(t.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = p.Try(t.Context(), 1)
	return err
}

func TestKvrocksKeyThatExpiresDuringARefusalIsFree(t *testing.T) {
	t.Parallel()
	expiringKeys(t, func(d *plain.Driver, h driver.Hold) {
		h.ID = "rival-" + h.ID
		for {
			err := try(t, d, h)
			held, refused := errors.AsType[*driver.HeldError](err)
			switch {
			case err == nil:
				return
			case !refused:
				t.Fatalf("%s: got %v, want a grant or ErrHeld", h.Name, err)
			case held.Remaining < 0:
				t.Fatalf("%s is held for ever", h.Name)
			}
		}
	})
}

func TestKvrocksKeyThatExpiresDuringARenewalIsNotHeld(t *testing.T) {
	t.Parallel()
	expiringKeys(t, func(d *plain.Driver, h driver.Hold) {
		renewErr := d.Renew(t.Context(), []driver.Hold{h})[0]
		h.ID = "rival-" + h.ID
		tryErr := try(t, d, h)
		if renewErr == nil && tryErr == nil {
			t.Errorf("VIOLATION: %s was renewed for a minute, and granted to another request", h.Name)
		}
	})
}

func TestKvrocksKeyThatExpiresDuringARepeatedRequestIsSetAgain(t *testing.T) {
	t.Parallel()
	expiringKeys(t, func(d *plain.Driver, h driver.Hold) {
		repeatedErr := try(t, d, h)
		h.ID = "rival-" + h.ID
		rivalErr := try(t, d, h)
		if repeatedErr == nil && rivalErr == nil {
			t.Errorf("VIOLATION: %s was granted for a minute, and then to another request", h.Name)
		}
	})
}

// token is a lease that has only its fencing token.
type token int64

func (token) Name() string   { return "m" }
func (n token) Token() int64 { return int64(n) }
func (token) Err() error     { return nil }

func TestKvrocksMarkThatExpiresDuringAClaimIsSetAgain(t *testing.T) {
	t.Parallel()
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{start(t)}, ForceSingleClient: true,
		DisableCache: true})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for _, keep := range []time.Duration{time.Hour, 0} {
		g := redisfence.New(client, &redisfence.Options{Keep: keep})
		for kind, claim := range map[string]func(context.Context, string, fence.Lease) error{
			"exclusive": g.Claim, "shared": g.ClaimShared,
		} {
			for i := range 300 {
				resource := fmt.Sprint(kind, "/", keep, "/", i)
				if err := g.Claim(t.Context(), resource, token(1)); err != nil {
					t.Fatal(err)
				}
				expire := client.B().Pexpire().Key("pawl_fence:" + resource).Milliseconds(1).Build()
				if err := client.Do(t.Context(), expire).Error(); err != nil {
					t.Fatal(err)
				}
				for began := time.Now(); time.Since(began) < time.Duration(i)*5*time.Microsecond; {
					// A sleep is too coarse to vary the instant of the claim.
				}
				if err := claim(t.Context(), resource, token(3)); err != nil {
					t.Fatal(err)
				}
				if err := g.Claim(t.Context(), resource, token(2)); !errors.Is(err, fence.ErrStale) {
					t.Errorf("%s%s: token 2 after token 3: got %v, want ErrStale", testkit.ViolationIf(err == nil), resource, err)
					break
				}
			}
		}
	}
}

// Its SET with NX overwrites a key of another type.
func TestKvrocksKeyOfAnotherTypeIsKept(t *testing.T) {
	t.Parallel()
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{start(t)}, ForceSingleClient: true,
		DisableCache: true})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.Do(t.Context(), client.B().Sadd().Key("orders").Member("7").Build()).Error(); err != nil {
		t.Fatal(err)
	}
	d := plain.New(client, &plain.Options{Logger: discard})
	defer d.Close()
	err = try(t, d, driver.Hold{Kind: driver.Exclusive, Name: "orders", ID: "holder:1", Permits: 1, TTL: time.Minute})
	if !errors.Is(err, driver.ErrMismatch) {
		t.Errorf("%sgot %v, want ErrMismatch", testkit.ViolationIf(err == nil), err)
	}
	if n, err := client.Do(t.Context(), client.B().Scard().Key("orders").Build()).AsInt64(); n != 1 {
		t.Errorf("VIOLATION: the application's set has %d members (%v)", n, err)
	}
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
	refused := redislock.New(client, &redislock.Options{Logger: discard})
	defer refused.Close()
	works := plain.New(client, &plain.Options{Logger: discard})
	defer works.Close()
	for d, want := range map[driver.Driver]error{refused: pawl.ErrInvalid, works: nil} {
		locks := pawl.New(d)
		defer locks.Close()
		err := locks.Mutex("m").Do(t.Context(), func(context.Context) error { return nil })
		if !errors.Is(err, want) {
			t.Errorf("%T: got %v, want %v", d, err, want)
		}
	}
	time.Sleep(2 * time.Second) // A subscription would receive its heartbeat.
}
