// Package java_test tests Fence.java, which docs/reference/fencing.md shows, beside Go holders that use fence.Do. Maven downloads
// Redisson and the JDBC drivers.
package java_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/url"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/guardtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

var java *testkit.JavaPeer

func TestMain(m *testing.M) {
	var err error
	if java, err = testkit.BuildJavaPeer(); err != nil {
		log.Fatal(err)
	}
	defer java.Remove()
	m.Run()
}

func TestJavaAndGoHolders(t *testing.T) {
	t.Run("PostgreSQL", func(t *testing.T) {
		testServices(t, sqltest.StartPostgres(t), fence.PostgreSQL, "jdbc:postgresql://%s")
	})
	t.Run("MariaDB", func(t *testing.T) {
		server := sqltest.StartMariaDB(t)
		locations := map[string]string{
			"FoundRows":    "jdbc:mariadb://%s?sslMode=disable&allowPublicKeyRetrieval=true",
			"AffectedRows": "jdbc:mariadb://%s?sslMode=disable&allowPublicKeyRetrieval=true&useAffectedRows=true",
		}
		if sqltest.UsesMySQL() {
			locations = map[string]string{
				"FoundRows":         "jdbc:mysql://%s",
				"AffectedRowsInGBK": "jdbc:mysql://%s?useAffectedRows=true&characterEncoding=GBK",
			}
		}
		for name, location := range locations {
			t.Run(name, func(t *testing.T) { testServices(t, server, fence.MySQL, location) })
		}
	})
}

// services are a Go and a Java service that add to one counter.
type services struct {
	db    *sql.DB
	marks fence.Table
	redis *redistest.Server
	link  *testkit.Proxy // from the Go service to Redis
	locks *pawl.Client
	java  *testkit.Peer
}

const name = "库存:1001" // It is not ASCII, so that both sides must encode it alike.

// counterKey is the key of Redisson's counter, as the page gives it.
const counterKey = "redisson_lock_token:{" + name + "}"

func fencedLocks(client *redis.Client) *pawl.Client {
	locks := pawl.New(goredis.NewRedisson(client, &goredis.Options{Fenced: true}))
	return locks
}

func testServices(t *testing.T, server *sqltest.Server, dialect fence.Dialect, location string) {
	s := &services{db: server.DB(), marks: fence.Table{Dialect: dialect}, redis: redistest.Start(t)}
	s.link = testkit.StartProxy(t, s.redis.Addr)
	client := redis.NewClient(&redis.Options{Addr: s.link.Addr})
	defer client.Close()
	s.locks = fencedLocks(client)
	defer s.locks.Close()

	u, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	password, _ := u.User.Password()
	create, err := s.marks.CreateTable()
	if err != nil {
		t.Fatal(err)
	}
	s.exec(t, create, "CREATE TABLE IF NOT EXISTS counter (n BIGINT NOT NULL)")
	command := java.Command("redis://"+s.redis.Addr, fmt.Sprintf(location, u.Host+u.Path), u.User.Username(), password)
	s.java = testkit.StartPeer(t, command, 2*time.Minute)
	s.java.Expect("ready")

	for _, c := range []struct {
		name string
		test func(*testing.T)
	}{
		{"StaleJavaIsRejected", s.staleJavaIsRejected},
		{"StaleGoIsRejected", s.staleGoIsRejected},
		{"GoWaitsForAClaimOfJava", s.goWaitsForAClaimOfJava},
		{"FailureRollsBack", s.failureRollsBack},
		{"RepeatedTokenIsRejected", s.repeatedTokenIsRejected},
		{"ClaimsFollowTheRulesOfGo", s.claimsFollowTheRulesOfGo},
		{"CounterIsRaised", s.counterIsRaised},
		{"MixedRunLosesNoUpdate", s.mixedRunLosesNoUpdate},
		{"RuleOfTheDialect", map[fence.Dialect]func(*testing.T){
			fence.PostgreSQL: s.idleTimeIsLimited, fence.MySQL: s.goDetectsAnOutdatedSnapshot}[dialect]},
	} {
		s.exec(t, "DELETE FROM pawl_fence", "DELETE FROM counter", "INSERT INTO counter VALUES (0)")
		s.redis.Do("DEL", counterKey)
		if !t.Run(c.name, c.test) {
			return // The peer may be in the middle of a command.
		}
	}
}

func (s *services) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		if _, err := s.db.ExecContext(t.Context(), statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

// expire ends the hold of either side without its knowledge.
func (s *services) expire() { s.redis.Do("DEL", name) }

// add is the Go service. It reads and writes in two statements, so that overlapping calls would lose an update.
func (s *services) add(ctx context.Context) error {
	return fence.Do(ctx, s.db, s.locks.Mutex(name), func(ctx context.Context, tx *sql.Tx) error {
		var n int
		if err := tx.QueryRowContext(ctx, "SELECT n FROM counter").Scan(&n); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, fmt.Sprint("UPDATE counter SET n = ", n+1))
		return err
	})
}

// wantGo checks the outcome of add: "ok" or "stale".
func (s *services) wantGo(t *testing.T, ctx context.Context, want string) {
	t.Helper()
	err := s.add(ctx)
	_, stale := errors.AsType[*fence.StaleError](err) // from the database, not from the lease
	if want == "ok" && err != nil || want == "stale" && !stale {
		t.Fatalf("%sGo: got %v, want %s", testkit.ViolationIf(err == nil), err, want)
	}
}

// wantJava sends a line, and checks the response.
func (s *services) wantJava(t *testing.T, line, want string) {
	t.Helper()
	s.java.Send("%s", line)
	if got := s.java.Receive(); got != want {
		t.Fatalf("%sJava: %s: got %q, want %q", testkit.ViolationIf(got == "ok"), line, got, want)
	}
}

func (s *services) wantCounter(t *testing.T, want int) {
	t.Helper()
	var n int
	if err := s.db.QueryRowContext(t.Context(), "SELECT n FROM counter").Scan(&n); err != nil {
		t.Fatal(err)
	}
	if n != want {
		t.Errorf("VIOLATION: the counter is %d, want %d", n, want)
	}
}

func (s *services) staleJavaIsRejected(t *testing.T) {
	s.wantJava(t, "pause-before-claim "+name, "paused")
	s.expire()
	s.wantGo(t, t.Context(), "ok")
	s.wantJava(t, "resume", "stale")
	s.wantJava(t, "add "+name, "ok")
	s.wantCounter(t, 2)
}

func (s *services) staleGoIsRejected(t *testing.T) {
	lease, err := s.locks.Mutex(name).Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer lease.Unlock()
	s.link.Block(testkit.Down, true) // Like a paused holder, it does not learn of its loss.
	defer s.link.Block(testkit.Down, false)
	s.expire()

	s.wantJava(t, "add "+name, "ok")
	s.wantGo(t, lease.Context(t.Context()), "stale") // re-enters the lease
	s.wantCounter(t, 1)
}

// A holder that has claimed may still commit after its hold has expired, and the next one reads what it has written.
func (s *services) goWaitsForAClaimOfJava(t *testing.T) {
	s.wantJava(t, "pause-after-read "+name, "paused")
	s.expire()
	done := make(chan error, 1)
	go func() { done <- s.add(t.Context()) }()
	select {
	case err := <-done:
		t.Fatalf("%sGo has not waited: %v", testkit.ViolationIf(err == nil), err)
	case <-time.After(300 * time.Millisecond):
	}

	s.wantJava(t, "resume", "ok")
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	s.wantCounter(t, 2)
}

func (s *services) failureRollsBack(t *testing.T) {
	s.wantJava(t, "fail "+name, "java.lang.IllegalStateException: failed")
	s.wantCounter(t, 0)
	lease, err := s.locks.Mutex(name).TryLock(t.Context())
	if err != nil {
		t.Errorf("the lock was not released: %v", err)
	}
	lease.Unlock()
}

// After a failover to a replica that is behind, the counter gives a token a second time.
func (s *services) repeatedTokenIsRejected(t *testing.T) {
	s.wantGo(t, t.Context(), "ok")
	s.redis.Do("DECR", counterKey)
	s.wantJava(t, "add "+name, "stale")

	s.wantJava(t, "add "+name, "ok")
	s.redis.Do("DECR", counterKey)
	s.wantGo(t, t.Context(), "stale")
	s.redis.Do("DECR", counterKey)
	s.wantJava(t, "add "+name, "stale")
	s.wantCounter(t, 2)
}

func (s *services) begin(t *testing.T) *sql.Tx {
	tx, err := s.db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tx.Rollback() })
	return tx
}

func (s *services) claimsFollowTheRulesOfGo(t *testing.T) {
	s.wantJava(t, "claim "+name+" 5 a", "ok")
	s.wantJava(t, "claim "+name+" 5 a", "ok") // changes neither the token nor the hold
	s.wantJava(t, "claim "+name+" 5 b", "stale")
	s.wantJava(t, "claim "+name+" 4 a", "stale")

	tx := s.begin(t)
	err := s.marks.ClaimShared(t.Context(), tx, name, guardtest.Shown{Lock: name, Hold: "reader", Number: 7})
	if err := errors.Join(err, tx.Commit()); err != nil {
		t.Fatal(err)
	}
	s.wantJava(t, "claim "+name+" 6 c", "stale")
	s.wantJava(t, "claim "+name+" 8 c", "ok")
}

// The resource was fenced with tokens that follow the clock, and Redisson's counter begins at 1.
func (s *services) counterIsRaised(t *testing.T) {
	const mark = 1790000000000000
	s.wantJava(t, fmt.Sprint("claim ", name, " ", mark, " earlier"), "ok")
	s.wantGo(t, t.Context(), "stale")
	s.wantJava(t, "add "+name, "stale")

	s.redis.Do("INCRBY", counterKey, strconv.Itoa(mark))
	for range 2 {
		s.wantGo(t, t.Context(), "ok")
		s.wantJava(t, "add "+name, "ok")
	}
	s.wantCounter(t, 4)
}

// Each side deletes the lock before each call, so that holders overlap and only the claims protect the counter.
func (s *services) mixedRunLosesNoUpdate(t *testing.T) {
	const each = 50
	expire := func() { s.redis.Command("DEL", name) }
	var holders sync.WaitGroup
	defer holders.Wait()
	holders.Go(func() {
		for added := 0; added < each; {
			expire()
			switch err := s.add(t.Context()); {
			case err == nil:
				added++
			case !errors.Is(err, fence.ErrStale) && !errors.Is(err, pawl.ErrLost):
				t.Error(err)
				return
			}
		}
	})
	for added := 0; added < each; {
		expire()
		s.java.Send("add %s", name)
		switch response := s.java.Receive(); response {
		case "ok":
			added++
		case "stale":
		default:
			t.Fatal(response)
		}
	}
	holders.Wait()
	s.wantCounter(t, 2*each)
}

func (s *services) idleTimeIsLimited(t *testing.T) {
	s.wantJava(t, "idle "+name, "1min")
	s.java.Expect("ok")
}

func (s *services) goDetectsAnOutdatedSnapshot(t *testing.T) {
	s.wantGo(t, t.Context(), "ok")
	tx := s.begin(t)
	if err := tx.QueryRowContext(t.Context(), "SELECT n FROM counter").Scan(new(int)); err != nil {
		t.Fatal(err)
	}
	s.wantJava(t, "add "+name, "ok")

	err := s.marks.Claim(t.Context(), tx, name, guardtest.Shown{Lock: name, Hold: "later", Number: 100})
	if !errors.Is(err, fence.ErrReadFirst) {
		t.Errorf("%sgot %v, want ErrReadFirst", testkit.ViolationIf(err == nil), err)
	}
}
