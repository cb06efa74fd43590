package redislock_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/dial"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	impl "github.com/pawl-lock/pawl/redislock/internal/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// hash reads a hash.
func hash(t testing.TB, c rueidis.Client, key string) map[string]string {
	t.Helper()
	m := do(t, c, "HGETALL", key)
	out, err := m.AsStrMap()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func text(t testing.TB, c rueidis.Client, args ...string) string {
	t.Helper()
	m := do(t, c, args...)
	if m.IsNil() {
		return ""
	}
	if m.IsInt64() {
		n, _ := m.ToInt64()
		return strconv.FormatInt(n, 10)
	}
	s, err := m.ToString()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimPrefix(s, "txt:") // how RESP3 marks what INFO and CLIENT LIST say
}

func number(t testing.TB, c rueidis.Client, args ...string) int64 {
	t.Helper()
	m := do(t, c, args...)
	n, err := m.AsInt64()
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func list(t testing.TB, c rueidis.Client, args ...string) []string {
	t.Helper()
	m := do(t, c, args...)
	out, err := m.AsStrSlice()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// foreignKeys are the keys that are not pawl's own.
func foreignKeys(t testing.TB, c rueidis.Client) []string {
	t.Helper()
	keys := list(t, c, "KEYS", "*")
	keys = slices.DeleteFunc(keys, func(k string) bool { return strings.HasPrefix(k, "pawl:") })
	slices.Sort(keys)
	return keys
}

// allKeysExpire wants a TTL on every key of pawl's own.
func allKeysExpire(t testing.TB, c rueidis.Client) {
	t.Helper()
	for _, k := range list(t, c, "KEYS", "pawl:*") {
		if ttl := number(t, c, "PTTL", k); ttl == -1 {
			t.Errorf("%s would stay for ever", k)
		}
	}
}

func start(t testing.TB, args ...string) (*redistest.Server, rueidis.Client) {
	t.Helper()
	s := redistest.Start(t, args...)
	return s, connect(t, s)
}

func TestLockOnTheWire(t *testing.T) {
	s, raw := start(t)
	d := openRedisson(t, s.URL, nil)
	java := newPeer(t, raw)
	messages := java.listen("redisson_lock__channel:{orders}")

	a := newContender(t, d, driver.Exclusive, "orders").get()
	if got, want := hash(t, raw, "orders"), map[string]string{a.r.ID: strconv.FormatInt(a.grant.Token,
		10)}; !maps.Equal(got, want) {
		t.Errorf("the lock is %v, Redisson has %v", got, want)
	}
	if ttl := number(t, raw, "PTTL", "orders"); ttl <= 29_000 || ttl > 30_000 {
		t.Errorf("the lock lives for %d ms, want 30 s", ttl)
	}
	if keys := foreignKeys(t, raw); !slices.Equal(keys, []string{"orders"}) {
		t.Errorf("keys %q, a lock has one", keys)
	}
	java.mustNotLock("orders")
	if java.unlock("orders") {
		t.Error("VIOLATION: somebody else could release the lock")
	}
	hearsNothing(t, messages)
	a.release()
	expectMessage(t, messages, "0")
	if keys := foreignKeys(t, raw); len(keys) > 0 {
		t.Errorf("keys %q are left", keys)
	}

	java.mustLock("orders")
	java.mustLock("orders") // twice
	b := newContender(t, d, driver.Exclusive, "orders")
	held := b.refused()
	if held.By.ID != java.owner() || held.Remaining < 29*time.Second || held.Remaining > 30*time.Second {
		t.Errorf("the holder is %q for %v", held.By.ID, held.Remaining)
	}
	if (held.By.Who != driver.Holder{}) {
		t.Errorf("the holder is described as %+v", held.By.Who)
	}
	java.unlock("orders")
	b.refused()
	java.unlock("orders")
	b.notified().acquireEventually()
	b.release()
	allKeysExpire(t, raw)
}

func TestForceReleaseOfJava(t *testing.T) {
	s, raw := start(t)
	d := openRedisson(t, s.URL, nil)
	java := newPeer(t, raw)
	java.mustLock("orders")
	java.mustLock("orders")
	r, err := d.Inspect(t.Context(), "orders")
	if err != nil || len(r.Holds) != 1 || r.Holds[0].ID != java.owner() || r.Holds[0].Token != 0 ||
		r.Holds[0].Kind != driver.Exclusive {
		t.Fatalf("Inspect: %+v, %v", r, err)
	}
	if err := d.Release(t.Context(), r.Holds[0].Hold, driver.End{}); err != nil {
		t.Fatal(err)
	}
	if java.unlock("orders") {
		t.Error("the peer still has the lock that was force-released")
	}
	newContender(t, d, driver.Exclusive, "orders").get().release()
}

// A Java client waits beside pawl's queue: it is not in it, and must get its turn.
func TestForeignWaiterGetsATurn(t *testing.T) {
	s, raw := start(t)
	d1, d2 := openRedisson(t, s.URL, nil), openRedisson(t, s.URL, nil)
	java := newPeer(t, raw)
	messages := java.listen("redisson_lock__channel:{orders}")
	got := make(chan struct{})
	holder := newContender(t, d1, driver.Exclusive, "orders").get()
	java.mustNotLock("orders")
	go func() {
		defer close(got)
		for range messages {
			if _, ok := java.lock("orders", 30*time.Second); ok {
				return
			}
		}
	}()
	ds := []*redislock.Driver{d2, d1}
	for i := 0; ; i++ {
		next := newContender(t, ds[i%2], driver.Exclusive, "orders")
		next.refused()
		holder.release()
		end := time.Now().Add(10 * time.Second)
		for next.try() != nil {
			select {
			case <-got:
				if i > 200 {
					t.Errorf("the Java client got its turn after %d releases", i)
				}
				// And pawl's waiter is notified when it is done.
				next.refused()
				java.unlock("orders")
				next.notified().acquireEventually().release()
				return
			case <-next.signals:
			case <-time.After(20 * time.Millisecond):
			}
			if time.Now().After(end) {
				t.Fatal("nobody gets the lock")
			}
		}
		holder = next
		if i == 1000 {
			t.Fatal("the Java client starves")
		}
	}
}

func TestFairOnTheWire(t *testing.T) {
	s, raw := start(t)
	d := openRedisson(t, s.URL, nil)
	java := newPeer(t, raw)
	second := java.other(8)
	queue := func() []string { return list(t, raw, "LRANGE", "redisson_lock_queue:{orders}", "0", "-1") }
	wait := 300 * time.Second

	a := newContender(t, d, driver.Fair, "orders").get()
	if got, want := hash(t, raw, "orders"), map[string]string{a.r.ID: strconv.FormatInt(a.grant.Token,
		10)}; !maps.Equal(got, want) {
		t.Errorf("the lock is %v, Redisson has %v", got, want)
	}
	messages := java.listen("redisson_lock__channel:{orders}:" + java.owner())
	if left, ok := java.fairLock("orders", wait, 30*time.Second); ok || left <= 0 {
		t.Fatalf("%sthe peer got %v, %v", testkit.ViolationIf(ok), left, ok)
	}
	b := newContender(t, d, driver.Fair, "orders")
	held := b.refused()
	if held.Ahead != 1 {
		t.Errorf("%d are ahead, right is 1", held.Ahead)
	}
	if held.Again <= 0 || held.Again > 10*time.Second {
		t.Errorf("a waiter in the queue should be renewed after %v", held.Again)
	}
	if left, ok := second.fairLock("orders", wait, 30*time.Second); ok || left <= 0 {
		t.Fatalf("%sthe peer's second thread got %v, %v", testkit.ViolationIf(ok), left, ok)
	}
	if got, want := queue(), []string{java.owner(), b.r.ID, second.owner()}; !slices.Equal(got, want) {
		t.Fatalf("the queue is %q, right is %q", got, want)
	}
	if n := number(t, raw, "ZCARD", "redisson_lock_timeout:{orders}"); n != 3 {
		t.Errorf("%d have a deadline, right is 3", n)
	}
	hearsNothing(t, messages)

	// pawl releases: the Java head is called, and nobody else gets in.
	a.release()
	expectMessage(t, messages, "0")
	b.refused()
	if _, ok := java.fairLock("orders", wait, 30*time.Second); !ok {
		t.Fatal("the head of the queue does not get the lock")
	}
	// The Java client has subtracted its waiting time from all behind it; pawl's place lives all the same.
	now := time.Now().UnixMilli()
	if score := number(t, raw, "ZSCORE", "redisson_lock_timeout:{orders}", b.r.ID); score < now+5_000 {
		t.Errorf("pawl's place has %d ms left", score-now)
	}
	b.refused()
	if score := number(t, raw, "ZSCORE", "redisson_lock_timeout:{orders}", b.r.ID); score > now+20_000 {
		t.Errorf("pawl's place at the head would live for %d ms without it", score-now)
	}
	// Java releases: pawl's head is called on its own channel.
	drain(b)
	java.fairUnlock("orders")
	b.notified().acquireEventually()
	if got := queue(); !slices.Equal(got, []string{second.owner()}) {
		t.Errorf("the queue is %q", got)
	}
	// A waiter that leaves is in neither list.
	c := newContender(t, d, driver.Fair, "orders")
	c.refused()
	c.leave()
	if got := queue(); !slices.Equal(got, []string{second.owner()}) {
		t.Errorf("the queue is %q after one has left", got)
	}
	if n := number(t, raw, "ZCARD", "redisson_lock_timeout:{orders}"); n != 1 {
		t.Errorf("%d have a deadline, right is 1", n)
	}
	messages = java.listen("redisson_lock__channel:{orders}:" + second.owner())
	b.release()
	expectMessage(t, messages, "0")
	if _, ok := second.fairLock("orders", wait, 30*time.Second); !ok {
		t.Fatal("the last in the queue does not get the lock")
	}
	second.fairUnlock("orders")
	allKeysExpire(t, raw)
	if keys := foreignKeys(t, raw); len(keys) > 0 {
		t.Errorf("keys %q are left", keys)
	}
}

func drain(a *contender) {
	select {
	case <-a.signals:
	default:
	}
}

// A dead waiter of either make holds up the queue for moments only.
func TestFairDeadHead(t *testing.T) {
	s, raw := start(t)
	d := openRedisson(t, s.URL, nil)
	java := newPeer(t, raw)
	a := newContender(t, d, driver.Fair, "orders").get()
	java.fairLock("orders", 300*time.Second, 30*time.Second) // and it never listens
	dead := openRedisson(t, s.URL, nil)
	for range 50 { // who died at once
		newContender(t, dead, driver.Fair, "orders").refused()
	}
	dead.Close()
	b := newContender(t, d, driver.Fair, "orders")
	b.refused()
	a.release()
	begin := time.Now()
	b.acquireEventually().release()
	if took := time.Since(begin); took > 10*time.Second {
		t.Errorf("a dead thread and a dead process took %v", took)
	}
}

func TestReadWriteOnTheWire(t *testing.T) {
	s, raw := start(t)
	d := openRedisson(t, s.URL, nil)
	java := newPeer(t, raw)
	messages := java.listen("redisson_rwlock:{orders}")
	holdKey := func(owner string, i int) string { return fmt.Sprintf("{orders}:%s:rwlock_timeout:%d", owner, i) }

	r := newContender(t, d, driver.Read, "orders").get()
	if _, ok := java.readLock("orders", 60*time.Second); !ok {
		t.Fatal("readers should share")
	}
	java.readLock("orders", 60*time.Second)
	if got, want := hash(t, raw, "orders"), map[string]string{"mode": "read", r.r.ID: "1",
		java.owner(): "2"}; !maps.Equal(got, want) {
		t.Errorf("the lock is %v, Redisson has %v", got, want)
	}
	want := []string{"orders", holdKey(r.r.ID, 1), holdKey(java.owner(), 1), holdKey(java.owner(), 2)}
	slices.Sort(want)
	if got := foreignKeys(t, raw); !slices.Equal(got, want) {
		t.Errorf("keys %q, Redisson has %q", got, want)
	}
	if got := text(t, raw, "GET", holdKey(r.r.ID, 1)); got != "1" {
		t.Errorf("the hold's key is %q, Redisson has 1", got)
	}
	if ttl := number(t, raw, "PTTL", holdKey(r.r.ID, 1)); ttl < 29_000 || ttl > 30_000 {
		t.Errorf("the hold lives for %d ms", ttl)
	}
	if ttl := number(t, raw, "PTTL", "orders"); ttl < 59_000 {
		t.Errorf("the lock lives for %d ms, the longest hold for 60 s", ttl)
	}
	if _, ok := java.other(9).writeLock("orders", 30*time.Second); ok {
		t.Fatal("VIOLATION: a writer got in beside readers")
	}
	w := newContender(t, d, driver.Write, "orders")
	w.refused()
	r.release()
	java.readUnlock("orders")
	hearsNothing(t, messages)
	w.refused()
	drain(w)
	java.readUnlock("orders")
	expectMessage(t, messages, "0")
	w.notified().acquireEventually()

	if got, want := hash(t, raw, "orders"), map[string]string{"mode": "write", w.r.ID + ":write": "1"}; !maps.Equal(got,
		want) {
		t.Errorf("the lock is %v, Redisson has %v", got, want)
	}
	if _, ok := java.readLock("orders", 30*time.Second); ok {
		t.Fatal("VIOLATION: a reader got in beside a writer")
	}
	w.release()
	expectMessage(t, messages, "1")
	expectMessage(t, messages, "0")
	if keys := foreignKeys(t, raw); len(keys) > 0 {
		t.Errorf("keys %q are left", keys)
	}

	if _, ok := java.writeLock("orders", 30*time.Second); !ok {
		t.Fatal("the lock should be free")
	}
	r = newContender(t, d, driver.Read, "orders")
	if held := r.refused(); held.By.ID != java.owner() || held.By.Kind != driver.Write {
		t.Errorf("the holder is %+v", held.By)
	}
	drain(r)
	java.writeUnlock("orders")
	expectMessage(t, messages, "1")
	r.notified().acquireEventually()
	java.readLock("orders", 30*time.Second)
	r.release()
	hearsNothing(t, messages)
	java.readUnlock("orders")
	expectMessage(t, messages, "0")

	// The last reader of pawl's wakes a Java writer.
	r = newContender(t, d, driver.Read, "orders").acquireEventually()
	java.writeLock("orders", 30*time.Second)
	r.release()
	expectMessage(t, messages, "0")
	if _, ok := java.writeLock("orders", 30*time.Second); !ok {
		t.Fatal("the lock should be free")
	}
	java.writeUnlock("orders")
	allKeysExpire(t, raw)
}

// A Java reader that reads beside pawl's readers while a pawl writer waits must wake that writer.
func TestRedissonReaderWakesTheWriter(t *testing.T) {
	s, raw := start(t)
	d := openRedisson(t, s.URL, nil)
	java := newPeer(t, raw)
	r := newContender(t, d, driver.Read, "orders").get()
	w := newContender(t, d, driver.Write, "orders")
	w.refused()
	java.readLock("orders", 30*time.Second)
	drain(w)
	r.release()
	w.notified().refused()
	drain(w)
	java.readUnlock("orders")
	w.notified().acquireEventually().release()
}

func TestPermitsOnTheWire(t *testing.T) {
	s, raw := start(t)
	d := openRedisson(t, s.URL, nil)
	java := newPeer(t, raw)
	messages := java.listen("redisson_sc:{pool}")
	const set = "{pool}:timeout"

	if !java.initPermits("pool", 3) {
		t.Fatal("the semaphore should not exist yet")
	}
	expectMessage(t, messages, "3")
	a := newContender(t, d, driver.Permits, "pool", permits(2, 3)).get()
	if got := text(t, raw, "GET", "pool"); got != "1" {
		t.Errorf("%s permits are free, right is 1", got)
	}
	members := list(t, raw, "ZRANGE", set, "0", "-1")
	var want []string
	for i := 1; i <= 2; i++ {
		sum := sha256.Sum256(fmt.Appendf(nil, "%s/%d", a.r.ID, i))
		want = append(want, string(sum[:16]))
	}
	slices.Sort(want)
	slices.Sort(members)
	if !slices.Equal(members, want) {
		t.Errorf("the permits are %q, right is %q: 16 raw bytes each", members, want)
	}
	if score := number(t, raw, "ZSCORE", set, want[0]); score < time.Now().Add(29*time.Second).UnixMilli() ||
		score > time.Now().Add(31*time.Second).UnixMilli() {
		t.Errorf("the permit expires at %d", score)
	}
	id := java.takePermit("pool", 30*time.Second)
	if id == "" || java.takePermit("pool", 30*time.Second) != "" {
		t.Fatalf("%sthe peer should get exactly one permit", testkit.ViolationIf(id != ""))
	}
	b := newContender(t, d, driver.Permits, "pool", permits(1, 3))
	b.refused()
	java.returnPermit("pool", id)
	expectMessage(t, messages, "1")
	b.notified().acquireEventually()
	a.release()
	expectMessage(t, messages, "2")
	b.release()
	expectMessage(t, messages, "3")
	if ttl := number(t, raw, "PTTL", "pool"); ttl != -1 {
		t.Errorf("a semaphore that another client made got a TTL of %d ms", ttl)
	}
	err := newContender(t, d, driver.Permits, "pool", permits(4, 4)).try()
	if m, ok := err.(*driver.MismatchError); !ok || m.HaveLimit != 3 {
		t.Errorf("%sanother limit: %v", testkit.ViolationIf(err == nil), err)
	}

	// What Java took is shown, can be force-released, and comes back when it expires.
	id = java.takePermit("pool", 30*time.Second)
	in, err := d.Inspect(t.Context(), "pool")
	if err != nil || len(in.Holds) != 1 || in.Holds[0].ID != fmt.Sprintf("%x", id) || in.Limit != 3 {
		t.Fatalf("Inspect: %+v, %v", in, err)
	}
	if err := d.Release(t.Context(), in.Holds[0].Hold, driver.End{}); err != nil {
		t.Fatal(err)
	}
	expectMessage(t, messages, "3")
	if java.returnPermit("pool", id) {
		t.Error("the peer still has the permit that was force-released")
	}
	java.takePermit("pool", 100*time.Millisecond)
	c := newContender(t, d, driver.Permits, "pool", permits(3, 3))
	c.acquireEventually().release()
	allKeysExpire(t, raw)
}

// A semaphore of pawl's own is there for Java too, for a day after its last use.
func TestPermitsMadeByPawl(t *testing.T) {
	s, raw := start(t)
	d := openRedisson(t, s.URL, nil)
	java := newPeer(t, raw)
	a := newContender(t, d, driver.Permits, "pool", permits(2, 2)).get()
	if ttl := number(t, raw, "PTTL", "pool"); ttl != -1 {
		t.Errorf("the semaphore expires in %d ms, and Redisson would not extend that", ttl)
	}
	if java.initPermits("pool", 5) {
		t.Error("the semaphore should exist")
	}
	if java.takePermit("pool", time.Second) != "" {
		t.Error("VIOLATION: the peer got a third permit of two")
	}
	a.release()
	id := java.takePermit("pool", 30*time.Second)
	if id == "" {
		t.Fatal("the peer should get a permit")
	}
	newContender(t, d, driver.Permits, "pool", permits(2, 2), noWait).refused()
	newContender(t, d, driver.Permits, "pool", permits(1, 2)).get().release()
	if err := newContender(t, d, driver.Exclusive, "pool").try(); err == nil ||
		err.Error() != "name is in use as a semaphore, not a mutex" {
		t.Errorf("%sa mutex of that name: %v", testkit.ViolationIf(err == nil), err)
	}
	java.returnPermit("pool", id)
}

func TestFencedTokensAreShared(t *testing.T) {
	s, raw := start(t)
	d := openRedisson(t, s.URL, &redislock.Options{Fenced: true})
	java := newPeer(t, raw)
	fencedLock := func() int64 {
		n, refused := java.eval(`
			if redis.call('exists', KEYS[1]) == 1 then return -1 end
			local token = redis.call('incr', KEYS[2])
			redis.call('hincrby', KEYS[1], ARGV[1], 1)
			redis.call('pexpire', KEYS[1], 30000)
			return token`, []string{"orders", "redisson_lock_token:{orders}"}, []string{java.owner()})
		if !refused || n < 0 {
			t.Fatal("the lock should be free")
		}
		return n
	}
	last := int64(0)
	for range 3 {
		if n := fencedLock(); n != last+1 {
			t.Fatalf("VIOLATION: token %d follows %d", n, last)
		}
		java.unlock("orders")
		for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair} {
			a := newContender(t, d, kind, "orders")
			g, err := a.p.Try(t.Context(), 10)
			if err != nil {
				t.Fatal(say(err))
			}
			if g.Span != 1 {
				t.Errorf("%d tokens were reserved, Redisson knows one", g.Span)
			}
			last++
			if g.Token != last+1 {
				t.Fatalf("VIOLATION: token %d follows %d", g.Token, last)
			}
			a.r.Hold.Token = g.Token
			a.release()
		}
		last++
	}
	if ttl := number(t, raw, "PTTL", "redisson_lock_token:{orders}"); ttl != -1 {
		t.Errorf("Redisson's counter got a TTL of %d ms", ttl)
	}
	// Raised, it counts on from there.
	a := newContender(t, d, driver.Exclusive, "orders").get()
	if err := d.Raise(t.Context(), a.r.Hold, 1000); err != nil {
		t.Fatal(err)
	}
	a.release()
	if n := fencedLock(); n != 1001 {
		t.Errorf("VIOLATION: token %d follows 1000", n)
	}
}

// One goroutine of pawl's that takes a lock again and again leaves turns to the threads of a Java process that wait for
// it, though nobody else of pawl's waits.
func TestForeignThreadsGetTheirTurn(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	java := newPeer(t, raw)
	wake := make(chan struct{}, 1000) // Redisson wakes one thread for a message
	messages := java.listen("redisson_lock__channel:{orders}")
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-messages:
				wake <- struct{}{}
			case <-stop:
				close(wake)
				return
			}
		}
	})
	var theirs atomic.Int64
	var over atomic.Bool
	for i := range 32 {
		thread := java.other(100 + i)
		wg.Go(func() {
			for !over.Load() {
				if _, ok := thread.lock("orders", 30*time.Second); ok {
					theirs.Add(1)
					time.Sleep(time.Millisecond)
					thread.unlock("orders")
				} else {
					<-wake
				}
			}
		})
	}
	locks := pawl.New(openRedisson(t, s.URL, nil))
	ours := int64(0)
	for begin := time.Now(); time.Since(begin) < 2*time.Second || ours+theirs.Load() < 200; ours++ {
		if err := locks.Mutex("orders").Do(t.Context(), func(context.Context) error {
			time.Sleep(time.Millisecond)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	over.Store(true)
	close(stop)
	wg.Wait()
	share := float64(theirs.Load()) / float64(ours+theirs.Load())
	t.Logf("pawl had %d turns, the 32 threads %d: %.0f %%", ours, theirs.Load(), 100*share)
	if share < 0.2 {
		t.Errorf("the threads had %.0f %% of the turns", 100*share)
	}
}

// Redisson's forceUnlock, or a deletion that is notified, wakes pawl's waiters at once, whoever held the lock.
func TestForceUnlockWakes(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d, other := openRedisson(t, s.URL, nil), openRedisson(t, s.URL, nil)
	newContender(t, d, driver.Exclusive, "orders").get()
	w := newContender(t, other, driver.Exclusive, "orders")
	w.refused()
	drain(w)
	newPeer(t, raw).eval(`redis.call('del', KEYS[1]) return redis.call('publish', ARGV[1], '0')`, []string{"orders"},
		[]string{"redisson_lock__channel:{orders}"})
	w.notified().get().release()
}

// Any number of permits costs the server the same commands.
func TestPermitsCostTheSame(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	for _, n := range []int{1, 100_000, 2_000_000_000} {
		a := newContender(t, d, driver.Permits, fmt.Sprint("pool", n), permits(n, n)).get()
		w := newContender(t, d, driver.Permits, a.r.Name, permits(n, n))
		w.refused()
		if err := a.renew(); err != nil {
			t.Error(err)
		}
		a.release()
		w.acquireEventually().release()
	}
	cost := func(weight int) (sum int64) {
		do(t, raw, "CONFIG", "RESETSTAT")
		newContender(t, d, driver.Permits, fmt.Sprint("cost", weight), permits(weight, 100_000)).get().release()
		for _, n := range commands(t, text(t, raw, "INFO", "commandstats")) {
			sum += n
		}
		return sum
	}
	if one, all := cost(1), cost(100_000); all > 2*one { // a heartbeat may fall in between
		t.Errorf("one permit cost %d commands, and 100,000 cost %d", one, all)
	}
	r := newContender(t, d, driver.Permits, "huge").r
	r.Limit = math.MaxInt
	if _, err := d.Enter(t.Context(), r); !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("a limit that Lua cannot count: %v", err)
	}
}

// prefixed puts "shop:" before the keys of each command, as a hook of the client would.
type prefixed struct{ wire.Client }

func (c prefixed) Do(ctx context.Context, cmd wire.Command) wire.Result {
	keys := make([]string, len(cmd.Keys))
	for i, key := range cmd.Keys {
		keys[i] = "shop:" + key
	}
	cmd.Keys = keys
	return c.Client.Do(ctx, cmd)
}

// A reader's release derives the keys of the other readers from the lock's. Behind such a hook, those differ from the
// keys that the readers have named.
func TestRedissonReadersBehindAHookThatPrefixesKeys(t *testing.T) {
	t.Parallel()
	_, raw := start(t)
	d, java := impl.New(prefixed{dial.Over(raw)}, nil, impl.Redisson, nil), newPeer(t, raw)
	defer d.Close()
	keepsWritersOut := func(name, after string) {
		t.Helper()
		if err := newContender(t, d, driver.Write, name, noWait).try(); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("%sa writer beside a reader, after %s: %v", testkit.ViolationIf(err == nil), after, err)
		}
	}
	reader := newContender(t, d, driver.Read, "doc", lasting(20*time.Second)).get()
	newContender(t, d, driver.Read, "doc").get().release()
	keepsWritersOut("doc", "another reader's release")

	java.readLock("shop:doc", time.Minute)
	if !java.readUnlock("shop:doc") {
		t.Fatal("the peer had no read lock")
	}
	keepsWritersOut("doc", "the release of Redisson's reader")

	derived := "{shop:doc}:" + reader.r.ID + ":rwlock_timeout:1"
	reader.r.TTL = 30 * time.Second
	if err := reader.renew(); err != nil || number(t, raw, "PTTL", derived) <= 20_000 {
		t.Errorf("VIOLATION: the key that Redisson reads was not renewed: %v", err)
	}

	do(t, raw, "DEL", derived) // a stored reader may lack it
	newContender(t, d, driver.Read, "doc").get().release()
	keepsWritersOut("doc", "a release beside a reader with one key")
	reader.release()
	newContender(t, d, driver.Write, "doc").get().release()
	if keys := list(t, raw, "KEYS", "*rwlock_timeout*"); len(keys) > 0 {
		t.Errorf("%q are left", keys)
	}
}

// Redisson's fair queue ends at the release if all its waiters are pawl's and gone. A waiter of Redisson's that joins
// behind a dead one does not extend the keys, so they must last until its deadline.
func TestRedissonFairQueueEndsWithItsLastWaiter(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d, java := openRedisson(t, s.URL, nil), newPeer(t, raw)
	for _, name := range []string{"alone", "mixed"} {
		keys := []string{"redisson_lock_queue:{" + name + "}", "redisson_lock_timeout:{" + name + "}"}
		holder := newContender(t, d, driver.Fair, name).get()
		dead := openRedisson(t, s.URL, nil)
		for range 2 {
			newContender(t, dead, driver.Fair, name).refused()
		}
		dead.Close()
		testkit.Eventually(t, "the dead waiters do not listen", func() bool {
			r, err := d.Inspect(t.Context(), name)
			return err == nil && r.Waiters == 0
		})
		if name == "mixed" {
			java.fairLock(name, 5*time.Minute, 30*time.Second) // it has not subscribed yet
		}
		holder.release()
		if name == "alone" {
			if n := number(t, raw, "EXISTS", keys[0], keys[1]); n != 0 {
				t.Errorf("%d keys outlive the last waiter", n)
			}
			continue
		}
		if queue := list(t, raw, "LRANGE", keys[0], "0", "-1"); !slices.Contains(queue, java.owner()) {
			t.Errorf("Redisson's waiter has lost its position: %q", queue)
		}
		for _, key := range keys {
			if ttl := number(t, raw, "PTTL", key); ttl < 330_000 {
				t.Errorf("%s expires in %d ms, before the deadline of Redisson's waiter", key, ttl)
			}
		}
	}
}
