package input

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
)

func userURL(c *etcdtest.Cluster) string {
	return strings.Replace(c.URL, "://", "://user:usersecret@", 1) + "/locks"
}

// logins returns how many logins a member has received.
func logins(t *testing.T, m *etcdtest.Member) int {
	t.Helper()
	res, err := http.Get("http://" + m.Addr + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), `grpc_server_started_total{grpc_method="Authenticate"`) {
			n, _ := strconv.Atoi(strings.Fields(lines.Text())[1])
			return n
		}
	}
	t.Fatal("the member does not count logins")
	return 0
}

// jwtCluster returns a cluster whose tokens expire after ttl, even if they are in use.
func jwtCluster(t *testing.T, ttl time.Duration, debian bool) *etcdtest.Cluster {
	t.Helper()
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte(strings.Repeat("k", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	c := etcdtest.Start(t, etcdtest.Options{Debian: debian,
		Args: []string{"--bcrypt-cost=4", fmt.Sprintf("--auth-token=jwt,priv-key=%s,sign-method=HS256,ttl=%v", key, ttl)}})
	enableAuth(t, c)
	return c
}

func TestExpiredTokenCostsOneLogin(t *testing.T) {
	t.Parallel()
	const tokenTTL = 4 * time.Second
	c := jwtCluster(t, tokenTTL, false)
	locks := pawl.New(suite.Open(t, userURL(c), nil))
	defer locks.Close()
	time.Sleep(tokenTTL + time.Second)
	before := logins(t, c.Members[0])
	began := time.Now()
	var wg sync.WaitGroup
	for i := range 40 {
		wg.Go(func() {
			l, err := locks.Mutex(fmt.Sprint("order:", i)).TryLock(t.Context())
			if err == nil {
				err = l.Unlock()
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	copies := int(time.Since(began) / (500 * time.Millisecond)) // of a login that is slow, on a busy machine
	if got := logins(t, c.Members[0]) - before; got < 1 || got > 1+copies {
		t.Errorf("%d logins, want one and at most %d copies", got, copies)
	}
}

// Streams carry the token with which they were opened.
func TestStreamsOutlastTheirToken(t *testing.T) {
	t.Parallel()
	for name, debian := range map[string]bool{"current": false, "3.4": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testStreamsOutlastTheirToken(t, jwtCluster(t, 2*time.Second, debian))
		})
	}
}

func testStreamsOutlastTheirToken(t *testing.T, c *etcdtest.Cluster) {
	locks := pawl.New(suite.Open(t, userURL(c), nil))
	defer locks.Close()
	idle := suite.Open(t, userURL(c), nil)
	l, err := locks.With(pawl.Options{TTL: 6 * time.Second}).Mutex("long").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(9 * time.Second)
	if _, err := idle.Watch(t.Context(), "long"); err != nil {
		t.Errorf("a watch after the token has expired: %v", err)
	}
	if err := l.Unlock(); err != nil {
		t.Errorf("a lease that is older than the token: %v", err)
	}
}

func TestOpenWithAPasswordWhileAMemberIsCutOff(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{Members: 3, Cuttable: true, Args: []string{"--bcrypt-cost=4"}})
	follower := c.Members[0]
	if follower == c.Leader() {
		follower = c.Members[1]
	}
	enableAuth(t, c)
	follower.Cut()
	var wg sync.WaitGroup
	for range 30 { // before and after the member notices that it has no leader
		wg.Go(func() {
			d, err := etcdlock.Open(t.Context(), userURL(c), nil)
			if err != nil {
				t.Error(err)
				return
			}
			d.Close()
		})
		time.Sleep(100 * time.Millisecond)
	}
	wg.Wait()
}

func TestPasswordBeforeAuthenticationIsEnabled(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{Args: []string{"--bcrypt-cost=4"}})
	d := suite.Open(t, userURL(c), nil)
	enableAuth(t, c)
	p, _ := enter(t, d, "x")
	if _, err := p.Try(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
}

func TestDenialCausesFewLogins(t *testing.T) {
	t.Parallel()
	for _, denied := range []string{"permission", "password"} {
		for _, own := range []bool{true, false} {
			t.Run(fmt.Sprint(denied, " with Open ", own), func(t *testing.T) {
				t.Parallel()
				testDenialCausesFewLogins(t, denied, own)
			})
		}
	}
}

func testDenialCausesFewLogins(t *testing.T, denied string, own bool) {
	c := jwtCluster(t, time.Hour, false)
	login := func(user string) *clientv3.Client {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{c.Members[0].Addr}, Username: user,
			Password: user + "secret", Logger: zap.NewNop()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		return client
	}
	d := etcdlock.New(login("user"), &etcdlock.Options{Prefix: "locks/"})
	defer d.Close()
	if own {
		d = suite.Open(t, userURL(c), nil)
	}
	var err error
	if denied == "password" {
		_, err = login("root").UserChangePassword(t.Context(), "user", "another")
	} else {
		_, err = login("root").UserRevokeRole(t.Context(), "user", "locker")
	}
	if err != nil {
		t.Fatal(err)
	}
	before, began := logins(t, c.Members[0]), time.Now()
	for time.Since(began) < 6*time.Second {
		if _, err := d.Watch(t.Context(), "x"); err == nil {
			t.Fatal("the watch was not denied")
		}
		for i := 0; own && i < 20; i++ {
			d.Inspect(t.Context(), "x")
		}
	}
	if got, most := logins(t, c.Members[0])-before, 3+2*int(time.Since(began).Seconds()); got > most {
		t.Errorf("%d logins, want at most %d", got, most)
	}
}
