package main

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

const customers = 20

// TestMain lets the test binary be the service, for as long as the test that started it holds its standard input open.
func TestMain(m *testing.M) {
	if os.Getenv("SHOP_REPLICA") == "" {
		os.Exit(m.Run())
	}
	go func() {
		io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	main()
}

// Three replicas sell phones, and each second one of them is killed in the middle of its work.
//
//	go test ./examples/service -run Killed -v
func TestReplicasKilled(t *testing.T) {
	t.Run("files", func(t *testing.T) { killReplicas(t, 100, 3, "-dir", t.TempDir()) })
	t.Run("postgres", func(t *testing.T) { killReplicas(t, 100, 2, "-db", sqltest.StartPostgres(t).URL) })
}

func killReplicas(t *testing.T, phones, kills int, where ...string) {
	var ports []string
	for range 3 {
		l, err := net.Listen("tcp", "localhost:0")
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
		_, port, _ := net.SplitHostPort(l.Addr().String())
		ports = append(ports, port)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	db := prepare(t, phones, where)

	var killed atomic.Int32
	var replicas, crowd sync.WaitGroup
	for i, port := range ports {
		replicas.Go(func() {
			for life := time.Duration(i+1) * time.Second; ctx.Err() == nil; life = 3 * time.Second {
				if int(killed.Load()) >= kills {
					life = time.Hour // what a dead holder has is free after its TTL, and the sale must end
				}
				replica(ctx, t, life, port, where)
				killed.Add(1)
			}
		})
	}
	var sold, paid sync.Map
	for c := range customers {
		crowd.Go(func() {
			for n := 0; ; n++ {
				buyer := fmt.Sprintf("%d-%d", c, n)
				if !ask(t, ports, "buy", buyer) {
					return // sold out
				}
				sold.Store(buyer, true)
				var twice sync.WaitGroup
				twice.Go(func() { ask(t, ports, "pay", buyer) })
				ask(t, ports, "pay", buyer)
				twice.Wait()
				paid.Store(buyer, true)
				if int(killed.Load()) < kills {
					time.Sleep(time.Second) // so that the sale lasts for some deaths
				}
			}
		})
	}
	crowd.Wait()
	stop()
	replicas.Wait()

	var left, orders, cents int
	if err := db.QueryRow("SELECT (SELECT n FROM stock), (SELECT COUNT(*) FROM orders), "+
		"(SELECT cents FROM account)").Scan(&left, &orders, &cents); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d replicas killed; %d phones: %d left, %d orders, %d customers told that they have one, %d.%02d booked",
		killed.Load()-3, phones, left, orders, size(&sold), cents/100, cents%100)
	if left != 0 || orders != phones || size(&sold) != phones || cents != phones*49900 || size(&paid) != phones {
		t.Errorf("%swant none left, and an order, a customer and a payment for each phone",
			testkit.ViolationIf(left < 0 || orders > phones || size(&sold) > phones || cents > phones*49900))
	}
}

// prepare makes the shop's tables and fills its shelves.
func prepare(t *testing.T, phones int, where []string) *sql.DB {
	c := config{dir: where[1]}
	if where[0] == "-db" {
		c = config{db: where[1]}
	}
	s, err := open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.db.Close() })
	defer s.locks.Close()
	if _, err := s.db.Exec("UPDATE stock SET n = $1", phones); err != nil {
		t.Fatal(err)
	}
	return s.db
}

// replica serves for as long as life, and is then killed.
func replica(ctx context.Context, t *testing.T, life time.Duration, port string, where []string) {
	c := exec.Command(os.Args[0], append([]string{"-replicas", "1", "-port", port}, where...)...)
	c.Env, c.Stderr = append(os.Environ(), "SHOP_REPLICA=1"), os.Stderr
	if _, err := c.StdinPipe(); err != nil {
		t.Error(err)
		return
	}
	if err := c.Start(); err != nil {
		t.Error(err)
		return
	}
	for ctx.Err() == nil {
		if r, err := http.Get("http://localhost:" + port); err == nil {
			r.Body.Close()
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	select {
	case <-time.After(life):
	case <-ctx.Done():
	}
	c.Process.Kill()
	c.Wait()
}

// random chooses the replica of each request.
var random = testkit.NewRandom(1)

// ask sends a request to one replica after another until one of them knows: true for yes, false for sold out.
func ask(t *testing.T, ports []string, what, buyer string) bool {
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		address := "http://localhost:" + ports[random.IntN(len(ports))] + "/" + what + "?buyer=" + url.QueryEscape(buyer)
		req, err := http.NewRequest("POST", address, nil)
		if err != nil {
			t.Error(err)
			return false
		}
		req.Header.Set("Idempotency-Key", "1")
		r, err := http.DefaultClient.Do(req)
		if err != nil {
			continue // it was killed, before or after it did the work: ask again
		}
		text, err := io.ReadAll(r.Body)
		r.Body.Close()
		switch {
		case err != nil || r.StatusCode == http.StatusServiceUnavailable:
		case r.StatusCode == http.StatusOK:
			return true
		case strings.TrimSpace(string(text)) == errSoldOut.Error():
			return false
		case r.StatusCode == http.StatusConflict && r.Header.Get("Content-Type") == "application/problem+json":
			// The same request is still running, or its replica was killed and its TTL is not over.
		default:
			t.Errorf("%s %s: %s %s", what, buyer, r.Status, text)
			return false
		}
	}
	t.Errorf("%s %s: no answer in two minutes", what, buyer)
	return false
}

func size(m *sync.Map) (n int) {
	m.Range(func(any, any) bool { n++; return true })
	return n
}
