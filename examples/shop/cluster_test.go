package main

import (
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// This file starts replicas as processes, and sends buyers to them.

const replicaVariable = "SHOP_TEST_REPLICA"

// TestMain lets the test binary be the shop.
func TestMain(m *testing.M) {
	if os.Getenv(replicaVariable) != "" {
		main()
		return
	}
	testkit.UseFarZone()
	redistest.Main(m)
}

type replica struct {
	*testkit.Process
	cmd  *exec.Cmd
	addr string
}

// launch starts a replica, and does not wait for it.
func launch(t *testing.T, cfg config) *replica {
	cmd := exec.Command(os.Args[0], "-addr", cfg.addr, "-dir", cfg.dir, "-db", cfg.db, "-redis", cfg.redis)
	cmd.Env = append(os.Environ(), replicaVariable+"=1")
	return start(t, cmd, cfg.addr)
}

func start(t *testing.T, cmd *exec.Cmd, addr string) *replica {
	process, err := testkit.Start(cmd, filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		process.Kill()
		if output := process.Output(); t.Failed() {
			t.Logf("the output of %s ends with:\n%s", addr, output[max(0, len(output)-2000):])
		}
	})
	return &replica{Process: process, cmd: cmd, addr: addr}
}

func (r *replica) awaitOutput(t *testing.T, text string) {
	t.Helper()
	err := r.Await(func() error {
		if !strings.Contains(r.Output(), text) {
			return fmt.Errorf("%s has not printed %q", r.addr, text)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (r *replica) awaitOpen(t *testing.T) { r.awaitOutput(t, "/stock\n") }

func (r *replica) exitCode(t *testing.T) int {
	testkit.Returns(t, "the exit of the replica", func() { <-r.Ended() })
	return r.cmd.ProcessState.ExitCode()
}

func freeAddr(t *testing.T) string {
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// cluster is the replicas of one shop, with the test's own connections to their data and locks.
type cluster struct {
	*testing.T
	cfg      config
	addrs    []string
	replicas []*replica
	client   *http.Client
	db       *sql.DB
	shop     *shop // serves no requests
}

// startCluster starts its replicas together, on a database without tables.
func startCluster(t *testing.T, replicas int, cfg config) *cluster {
	transport := &http.Transport{MaxIdleConnsPerHost: 300}
	t.Cleanup(transport.CloseIdleConnections)
	c := &cluster{T: t, cfg: cfg, client: &http.Client{Transport: transport, Timeout: lockWait + time.Second}}
	for range replicas {
		cfg.addr = freeAddr(t)
		c.addrs, c.replicas = append(c.addrs, cfg.addr), append(c.replicas, launch(t, cfg))
	}
	for _, r := range c.replicas {
		r.awaitOpen(t)
	}

	db, err := openDatabase(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	backend, err := openBackend(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.db, c.shop = db.DB, newShop(db, pawl.New(backend))
	t.Cleanup(func() { c.shop.locks.Close() })
	return c
}

// restart kills a replica, and starts another at its address.
func (c *cluster) restart(i int) {
	c.replicas[i].Kill()
	cfg := c.cfg
	cfg.addr = c.addrs[i]
	c.replicas[i] = launch(c.T, cfg)
}

// holder returns the replica that holds the stock's lock, or -1.
func (c *cluster) holder() int {
	info, err := c.shop.locks.Inspect(c.Context(), "stock:phone")
	if err != nil || len(info.Holders) == 0 {
		return -1
	}
	return slices.IndexFunc(c.replicas, func(r *replica) bool { return r.PID() == info.Holders[0].PID })
}

// send returns the status and the body of a replica's response, or else the error.
func (c *cluster) send(replica int, request string) string {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(c.Context(), method, "http://"+c.addrs[replica]+path, nil)
	if err != nil {
		return err.Error()
	}
	response, err := c.client.Do(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(response.StatusCode, " ", strings.TrimSpace(string(body)))
}

func isFinal(response string) bool {
	return strings.HasPrefix(response, "2") || strings.HasPrefix(response, "4")
}

// insist sends a request to one replica after another, until the response is final.
func (c *cluster) insist(first int, request string) (response string) {
	deadline := time.Now().Add(2 * testkit.Timeout)
	for i := first; time.Now().Before(deadline) && c.Context().Err() == nil; i++ {
		if response = c.send(i%len(c.addrs), request); isFinal(response) {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	return response
}

func (c *cluster) want(replica int, request, want string) {
	c.Helper()
	if got := c.insist(replica, request); got != want {
		c.Errorf("%s%s: %s, want %s", testkit.ViolationIf(isFinal(got)), request, got, want)
	}
}

// visit is what a buyer was told, and how long that took.
type visit struct {
	buyer, response string
	took            time.Duration
}

// crowd sends buyers to the shop, 300 at a time.
func (c *cluster) crowd(prefix string, buyers int) []visit {
	visits := make([]visit, buyers)
	var next atomic.Int64
	var all sync.WaitGroup
	for range 300 {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < buyers; i = int(next.Add(1)) - 1 {
				buyer, start := fmt.Sprint(prefix, i), time.Now()
				response := c.insist(i, "PUT /orders/"+buyer)
				visits[i] = visit{buyer, response, time.Since(start)}
			}
		})
	}
	all.Wait()
	return visits
}

// wantExactSale checks that 100 phones were sold, and that every buyer was told what the database has.
func (c *cluster) wantExactSale(visits []visit) {
	c.Helper()
	left, states, err := c.shop.stock.read(c.Context())
	orders := number(c.T, c.db, "SELECT COUNT(*) FROM orders")
	if err != nil || left != 0 || orders != 100 {
		c.Fatalf("%s%d phones left and %d orders, want 0 and 100: %v",
			testkit.ViolationIf(err == nil && (left < 0 || left+orders != 100)), left, orders, err)
	}

	for _, v := range visits {
		want := soldOut
		if states[v.buyer] != "" {
			want = ordered(v.buyer, unpaid)
		}
		if v.response != want {
			c.Fatalf("%s%s got %s, want %s", testkit.ViolationIf(isFinal(v.response)), v.buyer, v.response, want)
		}
	}
}
