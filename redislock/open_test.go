package redislock_test

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

const secret = "s3same&open"

func TestOpen(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	do(t, raw, "ACL", "SETUSER", "worker", "on", ">"+secret, "~*", "&*", "+@all")
	do(t, raw, "ACL", "SETUSER", "trusted", "on", "nopass", "~*", "&*", "+@all")
	do(t, raw, "CONFIG", "SET", "requirepass", secret)
	do(t, raw, "AUTH", secret)
	user := url.UserPassword("worker", secret).String()
	pass := url.UserPassword("", secret).String()
	for _, u := range []string{
		"redis://" + user + "@" + s.Addr,
		"redis://" + pass + "@" + s.Addr + "/3",
		"unix://" + user + "@" + s.Socket + "?db=3",
		"redis+unix://" + pass + "@" + s.Socket,
		"valkey://" + user + "@" + s.Addr + "?db=3&protocol=2&client_name=app&pool_size=10&read_timeout=-1&dial_timeout=3s",
		"redis://" + s.Addr + "?password=" + url.QueryEscape(secret) + "&socket_timeout=0.5&decode_responses=True",
		"redis://trusted@" + s.Addr,
	} {
		d, err := redislock.Open(t.Context(), u, nil)
		if err != nil {
			t.Errorf("%s: %v", strings.ReplaceAll(u, url.QueryEscape(secret), "…"), err)
			continue
		}
		if a := newContender(t, d, driver.Once, "orders", noWait); a.try() == nil {
			a.release()
			a = newContender(t, d, driver.Exclusive, "orders").get()
			a.release()
			newContender(t, d, driver.Once, "orders").get()
		}
		d.Close()
	}
	// Two databases are two stores.
	for _, db := range []string{"0", "3"} {
		do(t, raw, "SELECT", db)
		if n := number(t, raw, "EXISTS", "pawl:{orders}"); n != 1 {
			t.Errorf("database %s has %d locks", db, n)
		}
	}
}

func TestOpenRefuses(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	do(t, raw, "CONFIG", "SET", "requirepass", secret)
	do(t, raw, "AUTH", secret)
	replica := redistest.Start(t, "--replicaof", "127.0.0.1 "+s.Addr[strings.LastIndex(s.Addr, ":")+1:], "--masterauth",
		secret)
	cluster := redistest.Start(t, "--cluster-enabled", "yes")
	free, _ := testkit.FreeAddr()
	web := listener(t, func(c net.Conn) {
		bufio.NewReader(c).ReadString('\n')
		c.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
	})
	mute := listener(t, func(c net.Conn) { bufio.NewReader(c).ReadString(0) })
	old := listener(t, func(c net.Conn) {
		r := bufio.NewReader(c)
		for {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			if strings.HasPrefix(line, "*") {
				c.Write([]byte("-ERR unknown command `HELLO`\r\n"))
			}
		}
	})
	secretURL := url.QueryEscape(secret)
	for _, c := range []struct{ url, want string }{
		{"redis://:wrong" + secretURL + "@" + s.Addr, "wrong user name or password"},
		{"redis://worker:" + secretURL + "@" + s.Addr, "wrong user name or password"},
		{"redis://" + s.Addr, "requires a password"},
		{"redis://:" + secretURL + "@" + free, "connection refused"},
		{"redis://:" + secretURL + "@" + web, "not a Redis server"},
		{"redis://:" + secretURL + "@" + mute, "deadline exceeded"},
		{"redis://" + old, "too old"},
		{"redis://" + replica.Addr, "read-only replica"},
		{"redis://" + cluster.Addr, "redis+cluster://"},
		{"redis://:" + secretURL + "@" + s.Addr + "/99", "out of range"},
		{"redis://:" + secretURL + "@" + s.Addr + "/orders", "should be a number"},
		{"redis://:" + secretURL + "@" + s.Addr + "?timeout=3", `"timeout"`},
		{"redis://:" + secretURL + "@", "no host"},
		{"redis://:" + secret + "%zz@" + s.Addr, "special character"},
		{"redis://worker@" + s.Addr, "wrong user name or password"},
		{"redis://:" + secretURL + "@" + s.Addr + "?pool_size=many", "pool_size"},
		{"redis://:" + secretURL + "@" + s.Addr + "?dial_timeout=soon", "dial_timeout"},
		{"redis://:" + secretURL + "@" + s.Addr + "?protocol=4", "protocol"},
		{"redis://:" + secretURL + "@" + s.Addr + "?skip_verify=true", "rediss://"},
		{"redis://:" + secretURL + "@" + s.Addr + "/1?db=2", "two databases"},
		{"redis://:" + secretURL + "@" + s.Addr + "?replicas=all", "how many replicas"},
		{"redis://:" + secretURL + "@" + s.Addr + "?replicas=-1", "how many replicas"},
		{"redis://:" + secretURL + "@" + s.Addr + "?replicas=1001", "how many replicas"},
		{"redis://:" + secretURL + "@" + s.Addr + "?replicas=", "how many replicas"},
		{"redis+cluster://" + s.Addr + "?db=2", "one database"},
		{"rediss://:" + secretURL + "@" + mute, "does it speak TLS"},
		{"unix://:" + secretURL + "@/no/such/socket", "no such file"},
		{"unix://:" + secretURL + "@", "no absolute path"},
		{"mysql://root:" + secretURL + "@" + s.Addr, "this scheme"},
		{"", "empty"},
		{":" + secret, "not a URL"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		if c.want != "deadline exceeded" {
			cancel()
			ctx, cancel = context.WithTimeout(t.Context(), 20*time.Second)
		}
		d, err := redislock.Open(ctx, c.url, nil)
		cancel()
		if err == nil {
			d.Close()
			t.Errorf("Open of %q should fail with %q", c.url, c.want)
			continue
		}
		if !strings.Contains(err.Error(), c.want) {
			t.Errorf("Open of %q: %v; it should say %q", c.url, err, c.want)
		}
		if strings.Contains(err.Error(), "s3same") {
			t.Errorf("Open of %q: the error shows the password: %v", c.url, err)
		}
	}
}

func TestRefusedLoginDeniesOpen(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--requirepass", "made-up", "--user", "idle", "on", ">made-up", "-@all")
	for name, login := range map[string]string{
		"no password": "", "a wrong password": ":wrong@", "an unknown user": "nobody:made-up@", "no privilege": "idle:made-up@",
	} {
		_, err := redislock.Open(t.Context(), "redis://"+login+s.Addr, nil)
		testkit.WantClass(t, name, err, pawl.ErrDenied)
	}
}

// listener is a server that is no Redis.
func listener(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				serve(c)
			}()
		}
	}()
	return l.Addr().String()
}

// A server whose certificate nobody vouches for is refused.
func TestOpenOverTLS(t *testing.T) {
	t.Parallel()
	certFile, keyFile := certtest.Files(t, t.TempDir())
	addr, _ := testkit.FreeAddr()
	_, port, _ := net.SplitHostPort(addr)
	redistest.Start(t, "--tls-port", port, "--tls-cert-file", certFile, "--tls-key-file", keyFile, "--tls-ca-cert-file",
		certFile, "--tls-auth-clients", "no")
	_, err := redislock.Open(t.Context(), "rediss://127.0.0.1:"+port, nil)
	if !errors.Is(err, driver.ErrDenied) || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("Open of a server with an unknown certificate: %v", err)
	}
	for _, url := range []string{"redis://127.0.0.1:" + port, "redis+cluster://127.0.0.1:" + port,
		"redis+sentinel://127.0.0.1:" + port + "/mymaster"} {
		_, err = redislock.Open(t.Context(), url, nil)
		// A server that is restarting closes connections too, so the error is not permanent.
		if !errors.Is(err, pawl.ErrUnavailable) || !strings.Contains(err.Error(), "rediss") {
			t.Errorf("Open of %s: %v", url, err)
		}
	}
	for _, query := range []string{"ca=" + certFile, "ssl_ca_certs=" + certFile, "skip_verify=true", "ssl_cert_reqs=none"} {
		newContender(t, locktest.Open(t, "valkeys://127.0.0.1:"+port+"?"+query, nil), driver.Exclusive, "orders").get().release()
	}
}

func TestNewLeavesTheClientAlone(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := connect(t, s)
	d := redislock.New(c, nil)
	a := newContender(t, d, driver.Exclusive, "orders").get()
	newContender(t, d, driver.Exclusive, "orders").refused()
	a.release()
	d.Close()
	if got := text(t, c, "PING"); got != "PONG" {
		t.Errorf("after Close of the driver the client says %q", got)
	}
	d = redislock.New(c, nil)
	defer d.Close()
	newContender(t, d, driver.Exclusive, "orders").acquireEventually().release()
}

func TestBadOptionsAreRefused(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := connect(t, s)
	for what, d := range map[string]*redislock.Driver{
		"a nil client":  redislock.New(nil, nil),
		"a huge Prefix": redislock.New(c, &redislock.Options{Prefix: strings.Repeat("x", 1025)}),
	} {
		r := driver.Request{Hold: driver.Hold{Kind: driver.Exclusive, Name: "n", ID: "u:1", Permits: 1,
			TTL: time.Second}, Notify: func(driver.Signal) {}}
		if _, err := d.Enter(t.Context(), r); !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("Enter with %s: %v", what, err)
		}
		if err := d.Renew(t.Context(), []driver.Hold{r.Hold})[0]; !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("Renew with %s: %v", what, err)
		}
		if err := d.Release(t.Context(), r.Hold, driver.End{}); !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("Release with %s: %v", what, err)
		}
		if _, err := d.Inspect(t.Context(), "n"); !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("Inspect with %s: %v", what, err)
		}
		for _, err := range d.List(t.Context(), "") {
			if !errors.Is(err, driver.ErrInvalid) {
				t.Errorf("List with %s: %v", what, err)
			}
		}
		if err := d.Close(); err != nil {
			t.Errorf("Close with %s: %v", what, err)
		}
	}
}

func TestBadRequestsAreRefused(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	d := locktest.Open(t, s.URL, nil)
	good := driver.Request{Hold: driver.Hold{Kind: driver.Exclusive, Name: "n", ID: "u:1", Permits: 1,
		TTL: time.Second}, Notify: func(driver.Signal) {}}
	for what, spoil := range map[string]func(*driver.Request){
		"no name":             func(r *driver.Request) { r.Name = "" },
		"a huge name":         func(r *driver.Request) { r.Name = strings.Repeat("x", 4097) },
		"no ID":               func(r *driver.Request) { r.ID = "" },
		"an ID with a space":  func(r *driver.Request) { r.ID = "a b" },
		"no TTL":              func(r *driver.Request) { r.TTL = 0 },
		"a negative TTL":      func(r *driver.Request) { r.TTL = -1 },
		"a TTL of 999 µs":     func(r *driver.Request) { r.TTL = 999 * time.Microsecond },
		"no Notify":           func(r *driver.Request) { r.Notify = nil },
		"no permits":          func(r *driver.Request) { r.Permits = 0 },
		"more than the limit": func(r *driver.Request) { r.Kind, r.Permits, r.Limit = driver.Permits, 3, 2 },
	} {
		r := good
		spoil(&r)
		if _, err := d.Enter(t.Context(), r); !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("Enter with %s: %v", what, err)
		}
	}
	java := openRedisson(t, s.URL, nil)
	for _, name := range []string{"redisson_lock_queue:{orders}", "pawl:{orders}", "{pool}:timeout",
		"{orders}:u:7:rwlock_timeout:1"} {
		r := good
		r.Name = name
		if _, err := java.Enter(t.Context(), r); !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("Enter of %q, which belongs to another lock: %v", name, err)
		}
		if _, err := d.Enter(t.Context(), r); err != nil {
			t.Errorf("Enter of %q in pawl's own names: %v", name, err)
		}
	}
	r := good
	r.Kind, r.Permits, r.Limit = driver.Permits, 1000, 1000
	if _, err := java.Enter(t.Context(), r); !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("a thousand permits of Redisson's: %v", err)
	}
	for _, name := range []string{"redisson", "redisson:x", "redisson_lock", "pawl", "x:timeout", "a{b",
		"rwlock_timeout:1"} {
		r := good
		r.Name, r.ID = name, idOf(d)
		if _, err := java.Enter(t.Context(), r); err != nil {
			t.Errorf("Enter of %q: %v", name, err)
		}
	}
}

func TestPrefix(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	for _, redisson := range []bool{false, true} {
		url, key := s.URL, "app:*{1}:{orders}"
		if redisson {
			url, key = url+"?layout=redisson", "app:*{1}:orders"
		}
		d, plain := locktest.Open(t, url, &redislock.Options{Prefix: "app:*{1}:"}), locktest.Open(t, url, nil)
		a := newContender(t, d, driver.Exclusive, "orders").get()
		if n := number(t, raw, "EXISTS", key); n != 1 {
			t.Errorf("the lock is not at %q", key)
		}
		newContender(t, plain, driver.Exclusive, "orders").get().release()
		if redisson {
			newContender(t, plain, driver.Exclusive, key).refused()
		}
		var names []string
		for r, err := range d.List(t.Context(), "or") {
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, r.Name)
		}
		if len(names) != 1 || names[0] != "orders" {
			t.Errorf("listed are %q", names)
		}
		a.release()
	}
}

type callerKey struct{}

// traced is a client that sees by whom a request was made, as one of rueidisotel does.
type traced struct {
	rueidis.Client
	seen atomic.Bool
}

func (c *traced) Do(ctx context.Context, cmd rueidis.Completed) rueidis.RedisResult {
	if ctx.Value(callerKey{}) == "me" {
		c.seen.Store(true)
	}
	return c.Client.Do(ctx, cmd)
}

// A request that goes alone has the values of its caller's context, so that its span belongs to that of the lock.
func TestClientSeesTheCaller(t *testing.T) {
	t.Parallel()
	c := &traced{Client: connect(t, redistest.Start(t))}
	d := redislock.New(c, nil)
	defer d.Close()
	locks := pawl.New(d)
	testkit.Eventually(t, "a request that went alone", func() bool { // a client's first one may go with others
		l, err := locks.Mutex("orders").Lock(context.WithValue(t.Context(), callerKey{}, "me"))
		if err != nil {
			t.Fatal(err)
		}
		l.Unlock()
		return c.seen.Load()
	})
}

// During a failover, the address of the primary may lead to a replica.
func TestOpenAtAReplicaMayBeRetried(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(redistest.Start(t).Port()))
	_, err := redislock.Open(t.Context(), s.URL, nil)
	if !errors.Is(err, pawl.ErrUnavailable) || errors.Is(err, pawl.ErrInvalid) {
		t.Errorf("got %v, want ErrUnavailable", err)
	}
	s.Do("REPLICAOF", "NO", "ONE")
	locktest.Open(t, s.URL, nil)
}
