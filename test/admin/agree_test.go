package page

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	pawlotel "github.com/pawl-lock/pawl/otel"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// eyes are all who look at the locks of one Redis server.
type eyes struct {
	t      *testing.T
	url    string               // of the page
	reader *metric.ManualReader // of the program's own metrics
	top    *screen
}

// screen is what pawl top writes.
type screen struct {
	mu   sync.Mutex
	text string
}

func (s *screen) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text += string(b)
	return len(b), nil
}

// now is what it shows: it begins each time in the corner, and clears the rest when it is done.
func (s *screen) now() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	whole := s.text[:strings.LastIndex(s.text, "\x1b[J")+1]
	return whole[strings.LastIndex(whole, "\x1b[H")+1:]
}

// get is what the page answers.
func (e *eyes) get(path string) string {
	r, err := http.Get(e.url + path)
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	b, _ := io.ReadAll(r.Body)
	return string(b)
}

// sum is a metric of the program.
func (e *eyes) sum(name string) (n int64) {
	var all metricdata.ResourceMetrics
	if err := e.reader.Collect(context.Background(), &all); err != nil {
		e.t.Fatal(err)
	}
	for _, s := range all.ScopeMetrics {
		for _, m := range s.Metrics {
			if sum, ok := m.Data.(metricdata.Sum[int64]); ok && m.Name == name {
				for _, p := range sum.DataPoints {
					n += p.Value
				}
			}
		}
	}
	return n
}

// see waits until each shows what has happened, and logs how long that took.
func (e *eyes) see(what string, shown map[string]func() bool) {
	e.t.Helper()
	began := time.Now()
	var all sync.WaitGroup
	for who, f := range shown {
		all.Go(func() {
			testkit.Eventually(e.t, who+" shows "+what, f)
			e.t.Logf("%s: %s after %v", what, who, time.Since(began).Round(10*time.Millisecond))
		})
	}
	all.Wait()
}

// has looks for a text in what an address of the page answers.
func (e *eyes) has(path, text string) func() bool {
	return func() bool { return strings.Contains(e.get(path), text) }
}

func (e *eyes) topHas(text string) func() bool {
	return func() bool { return strings.Contains(e.top.now(), text) }
}

// buildCommand returns the path of the command pawl.
func buildCommand(t *testing.T) string {
	command := filepath.Join(t.TempDir(), "pawl")
	build := exec.Command("go", "build", "-ldflags=-s", "-o", command, "github.com/pawl-lock/pawl/cmd/pawl")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return command
}

// start runs a program until the test ends.
func start(t *testing.T, cmd *exec.Cmd) *os.Process {
	testkit.DieWithParent(cmd)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	return cmd.Process
}

// startTop runs pawl top on a terminal.
func startTop(t *testing.T, command, backend string) *screen {
	top, out := exec.Command("script", "-qfc", "stty cols 200 rows 50; exec "+command+" top "+backend, "/dev/null"), &screen{}
	top.Stdout = out
	if _, err := top.StdinPipe(); err != nil { // which ends with its input
		t.Fatal(err)
	}
	start(t, top)
	return out
}

// TestAllAgree has a program under load, and all that shows its locks: the page, its data and metrics, pawl top, and
// the program's own metrics.
func TestAllAgree(t *testing.T) {
	t.Parallel()
	ctx, s := context.Background(), redistest.Start(t)
	connect := func() *pawl.Client {
		d, err := redislock.Open(ctx, s.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		c := pawl.New(d)
		t.Cleanup(func() { c.Close() })
		return c
	}
	e := &eyes{t: t, reader: metric.NewManualReader()}
	provider := metric.NewMeterProvider(metric.WithReader(e.reader))
	locks := pawlotel.Observe(connect(), &pawlotel.Options{MeterProvider: provider})
	other := connect()
	page := admin.New(nil, admin.Store{Name: "main", Client: other})
	t.Cleanup(page.Close)
	srv := httptest.NewServer(page)
	t.Cleanup(srv.Close)
	e.url = srv.URL + "/"

	command := buildCommand(t)
	e.top = startTop(t, command, "main="+s.URL)

	var load sync.WaitGroup
	var calm atomic.Bool
	for i := range 8 {
		load.Go(func() {
			for n := 0; !calm.Load(); n++ {
				l, err := locks.Mutex(fmt.Sprint("order:", i, ":", n%50)).Lock(ctx)
				if err != nil {
					t.Error(err)
					return
				}
				time.Sleep(time.Millisecond)
				l.Unlock()
			}
		})
	}
	defer load.Wait()
	defer calm.Store(true)

	queue := locks.FairMutex("queue") // of other locks only one of all who wait in a process waits in the backend
	first, err := queue.Lock(ctx)
	if err != nil {
		t.Fatal(err)
	}
	waits, stop := context.WithCancel(ctx)
	var waiting sync.WaitGroup
	for range 50 {
		waiting.Go(func() {
			if l, err := queue.Lock(waits); err == nil {
				l.Unlock()
			}
		})
	}
	e.see("a queue of 50", map[string]func() bool{
		"the page":          e.has("lock?store=main&name=queue", "50 wait"),
		"the data":          func() bool { return e.list().Waiting == 50 },
		"pawl top":          e.topHas("50 wait"),
		"the metrics":       e.has("metrics", `pawl_store_waiting{store="main"} 50`),
		"the program's own": func() bool { return e.sum("pawl.lock.waiting") >= 50 },
	})

	frozen := start(t, exec.Command(command, "run", "--backend", s.URL, "--ttl", "21s", "frozen", "--", "sleep", "300"))
	e.see("another's lock", map[string]func() bool{"the page": e.has("", "frozen")})
	frozen.Signal(syscall.SIGSTOP)
	e.see("a renewal that is missed, in 7 s at most,", map[string]func() bool{
		"the page":    e.has("", "not renewed"),
		"pawl top":    e.topHas("not renewed"),
		"the metrics": e.has("metrics", `pawl_store_unrenewed{store="main"} 1`),
	})
	frozen.Signal(syscall.SIGCONT)
	frozen.Signal(syscall.SIGTERM) // whether it would keep its lock depends on how long it was stopped

	stolen, err := locks.Mutex("stolen").Lock(ctx)
	if err != nil {
		t.Fatal(err)
	}
	e.see("a lock", map[string]func() bool{"the page": e.has("", "stolen"), "pawl top": e.topHas("stolen")})
	i, err := other.Inspect(ctx, "stolen")
	if err != nil || len(i.Holders) != 1 {
		t.Fatal(i, err)
	}
	if err := other.Steal(ctx, "stolen", i.Holders[0]); err != nil {
		t.Fatal(err)
	}
	e.see("a stolen lock", map[string]func() bool{
		"the page":          func() bool { return !e.has("", "stolen")() },
		"pawl top":          func() bool { return !e.topHas("stolen")() },
		"the program's own": func() bool { return e.sum("pawl.lock.losses") == 1 },
	})
	stolen.Unlock()

	calm.Store(true)
	load.Wait()
	for i := range 30 {
		l, err := locks.Mutex(fmt.Sprint("last:", i)).Lock(ctx)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Unlock()
	}
	const held = 31 // those and the queue's
	e.see("the same", map[string]func() bool{
		"the store": func() bool {
			n := 0
			for _, err := range other.List(ctx, "") {
				if n++; err != nil {
					return false
				}
			}
			return n == held
		},
		"the page": e.has("", fmt.Sprint(held, " held, 50 waiting")),
		"the data": func() bool {
			l := e.list()
			return l.Total == held && l.Stores[0].Held == held && l.Waiting == 50
		},
		"pawl top":    e.topHas(fmt.Sprint("main ", held, " held")),
		"the metrics": e.has("metrics", fmt.Sprintf("pawl_store_locks{store=\"main\"} %d\n", held)),
		"the program's own": func() bool {
			return e.sum("pawl.lock.active") == held && e.sum("pawl.lock.waiting") == 50
		},
	})
	stop()
	waiting.Wait()
	first.Unlock()
}

// list is locks.json.
func (e *eyes) list() (l struct {
	Total, Waiting int
	Stores         []struct{ Held int }
}) {
	if err := json.Unmarshal([]byte(e.get("locks.json")), &l); err != nil || len(l.Stores) == 0 {
		l.Stores = []struct{ Held int }{{}}
	}
	return l
}
