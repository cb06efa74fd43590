package page

// This file uses the page's handlers, without a browser, on a real server of each backend.

import (
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/kubelock"
	"github.com/pawl-lock/pawl/kubelock/kubetest"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
	"github.com/pawl-lock/pawl/s3lock"
	"github.com/pawl-lock/pawl/s3lock/s3test"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// backend is a running backend.
type backend struct {
	open   func() (driver.Driver, error)
	freeze func() (resume func())
}

// pausable is a server that can be paused with SIGSTOP.
type pausable interface {
	Stop()
	Cont()
}

func pausing[S pausable](servers ...S) func() func() {
	return func() func() {
		for _, s := range servers {
			s.Stop()
		}
		return func() {
			for _, s := range servers {
				s.Cont()
			}
		}
	}
}

func onSQL(t *testing.T, s *sqltest.Server) backend {
	return backend{func() (driver.Driver, error) { return sqllock.Open(t.Context(), s.URL, nil) }, pausing(s)}
}

// The servers are large, so these tests do not run in parallel.

func TestOnPostgres(t *testing.T) { checkBackend(t, onSQL(t, sqltest.StartPostgres(t))) }

// The group test-mysql runs this on MySQL itself.
func TestOnMariaDB(t *testing.T) { checkBackend(t, onSQL(t, sqltest.StartMariaDB(t))) }

func TestOnEtcd(t *testing.T) {
	c := etcdtest.Start(t, etcdtest.Options{})
	open := func() (driver.Driver, error) { return etcdlock.Open(t.Context(), c.URL, nil) }
	checkBackend(t, backend{open, pausing(c.Members...)})
}

func TestOnZooKeeper(t *testing.T) {
	s := zktest.Start(t, zktest.Config{})
	open := func() (driver.Driver, error) { return zklock.Open(t.Context(), "zk://"+s.Addr+"/locks", nil) }
	checkBackend(t, backend{open, pausing(s)})
}

func TestOnKubernetes(t *testing.T) {
	s := kubetest.Start(t)
	open := func() (driver.Driver, error) {
		return kubelock.New(s.Client(s.Token), s.URL, kubelock.Options{Namespace: kubetest.Namespace})
	}
	checkBackend(t, backend{open, func() func() { return s.Freeze(t) }})
}

func TestOnS3(t *testing.T) {
	s := s3test.Start(t, s3test.Options{})
	open := func() (driver.Driver, error) {
		return s3lock.New(s3test.Client(t, s.Addr, s3test.Admin, s3test.Secret), s3test.Bucket, nil), nil
	}
	checkBackend(t, backend{open, pausing(s)})
}

func TestOnRedlock(t *testing.T) {
	servers := []*redistest.Server{redistest.Start(t), redistest.Start(t), redistest.Start(t)}
	open := func() (driver.Driver, error) {
		var members []driver.Driver
		for _, s := range servers {
			d, err := redislock.Open(t.Context(), s.URL, nil)
			if err != nil {
				return nil, err
			}
			members = append(members, d)
		}
		return redlock.New(members, &redlock.Options{Durable: true}), nil // New members then vote at once.
	}
	checkBackend(t, backend{open, pausing(servers[1:]...)}) // One member alone is no quorum.
}

func TestOnRedisCluster(t *testing.T) {
	c := redistest.NewCluster(t, 3, false, 60_000)
	open := func() (driver.Driver, error) { return redislock.Open(t.Context(), c.URL, nil) }
	checkBackend(t, backend{open, pausing(c.Primaries...)})
}

// connect returns a client of a driver that was opened with err.
func connect(t *testing.T, d driver.Driver, err error) *pawl.Client {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	c := pawl.New(d)
	t.Cleanup(func() { c.Close() })
	return c.With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
}

func (b backend) connect(t *testing.T) *pawl.Client {
	t.Helper()
	d, err := b.open()
	return connect(t, d, err)
}

// user follows the links and submits the forms of a page whose only backend is "main".
type user struct {
	t   *testing.T
	url string
}

func newUser(t *testing.T, locks *pawl.Client) user {
	page := admin.New(operator("ann"), admin.Store{Name: "main", Client: locks})
	t.Cleanup(page.Close)
	return user{t, serve(t, page)}
}

// await returns the HTML of a page once it has a text.
func (u user) await(path, text string) (page string) {
	u.t.Helper()
	testkit.Retry(u.t, testkit.Timeout, path+" shows "+text, func() error {
		page = html.UnescapeString(get(u.t, u.url+path))
		if strings.Contains(page, text) {
			return nil
		}
		time.Sleep(100 * time.Millisecond)
		return errors.New(page)
	})
	return page
}

// find returns what the group of a pattern matches in a page.
func (u user) find(page, pattern string) string {
	u.t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(page)
	if m == nil {
		u.t.Fatalf("%s is not in %s", pattern, page)
	}
	return m[1]
}

// dialog presses the button of an action on a page.
func (u user) dialog(path, action string) string {
	u.t.Helper()
	return u.await(u.find(u.await(path, `href="`+action+`?`), `href="(`+action+`\?[^"]+)"`), "</code> in main?</h1>")
}

// submit sends the form of a dialog, and wants a text on the page that follows.
func (u user) submit(dialog string, form url.Values, text string) {
	u.t.Helper()
	jar, _ := cookiejar.New(nil) // It cannot fail.
	r, err := (&http.Client{Jar: jar}).PostForm(u.url+u.find(dialog, `method="post" action="([^"]+)"`), form)
	if err != nil {
		u.t.Fatal(err)
	}
	defer r.Body.Close()
	if page, err := io.ReadAll(r.Body); !strings.Contains(string(page), text) {
		u.t.Fatalf("want %q, got %s, %v: %s", text, r.Status, err, page)
	}
}

// checkBackend lists a lock and force-releases it, pauses a job, and loses the backend.
func checkBackend(t *testing.T, b backend) {
	locks := b.connect(t)
	u := newUser(t, b.connect(t))
	checkForceRelease(t, u, locks)
	checkPause(t, u, locks)
	checkOutage(t, u, locks, b)
}

func checkForceRelease(t *testing.T, u user, locks *pawl.Client) {
	const page = "lock?name=stock&store=main"
	lease, err := locks.With(pawl.Options{Holder: "billing"}).Mutex("stock").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer lease.Unlock()
	u.await("", page)

	dialog := u.dialog(page, "break")
	u.find(dialog, fmt.Sprintf(`<dialog.*(billing</b>[^<]*, pid %d)`, os.Getpid()))
	u.submit(dialog, url.Values{"digits": {u.find(dialog, `<mark>(.*?)</mark>`)}}, "You force-released the hold")
	if info, err := locks.Inspect(t.Context(), "stock"); err != nil || len(info.Holders) > 0 {
		t.Errorf("after the force-release: %+v, %v", info, err)
	}
	u.await(page, "force-released by ann")
}

func checkPause(t *testing.T, u user, locks *pawl.Client) {
	const page, period = "job?name=report&store=main", 1000 * time.Hour
	locks.Schedule("report", period).RunTick(t.Context(), time.Now().Truncate(period), 0,
		func(context.Context) error { return errors.New("no paper") }) // The page shows whether it has run.
	u.await("", page)
	u.await(page, "is failing")

	u.submit(u.dialog(page, "pause"), url.Values{"confirm": {"pause"}, "reason": {"upgrade"}}, "You paused the job")
	if job, err := locks.Job(t.Context(), "report"); err != nil || job.Pause == nil || job.Pause.Reason != "upgrade" {
		t.Errorf("after the pause: %+v, %v", job, err)
	}
}

func checkOutage(t *testing.T, u user, locks *pawl.Client, b backend) {
	const lock, job = "lock?name=cart&store=main", "job?name=report&store=main"
	lease, err := locks.Mutex("cart").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer lease.Unlock()
	u.await(lock, "is held")

	resume := b.freeze()
	defer resume()
	claim := regexp.MustCompile(`is (held|free|stuck|paused)|\d held|href="(break|resume)|pawl (unlock|job)|data-since`)
	for _, path := range []string{"", lock, job} {
		if found := claim.FindString(u.await(path, "main cannot be read")); found != "" {
			t.Errorf("in the outage, %q has %q", path, found)
		}
	}
	if metrics := u.await("metrics", `pawl_store_up{store="main"} 0`); strings.Contains(metrics, "pawl_store_locks{") {
		t.Errorf("in the outage, the metrics count the locks: %s", metrics)
	}

	resume()
	u.await("metrics", `pawl_store_listed{store="main"} 1`)
	u.await(lock, "<code>cart</code> is ")
	u.await(job, "is paused")
}
