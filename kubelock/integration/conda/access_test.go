//go:build unix

package conda_test

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/kubelock"
)

func post(t *testing.T, path, format string, args ...any) []byte {
	t.Helper()
	out, err := server.Do(http.MethodPost, path, fmt.Sprintf(format, args...))
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// account returns a driver for a new service account that may use verbs on the Leases of a new namespace.
func account(t *testing.T, verbs string, o kubelock.Options) *kubelock.Driver {
	o.Namespace = strings.ToLower(rand.Text())
	core, rbac := "/api/v1/namespaces/"+o.Namespace, "/apis/rbac.authorization.k8s.io/v1/namespaces/"+o.Namespace
	post(t, "/api/v1/namespaces", `{"metadata":{"name":%q}}`, o.Namespace)
	post(t, core+"/serviceaccounts", `{"metadata":{"name":"app"}}`)
	post(t, rbac+"/roles", `{"metadata":{"name":"pawl"},
		"rules":[{"apiGroups":["coordination.k8s.io"],"resources":["leases"],"verbs":[%s]}]}`, verbs)
	post(t, rbac+"/rolebindings", `{"metadata":{"name":"pawl"},"roleRef":{"kind":"Role","name":"pawl"},
		"subjects":[{"kind":"ServiceAccount","name":"app"}]}`)
	var request struct{ Status struct{ Token string } }
	if err := json.Unmarshal(post(t, core+"/serviceaccounts/app/token", `{}`), &request); err != nil {
		t.Fatal(err)
	}
	d := openWith(t, server.Client(request.Status.Token), o)
	testkit.Eventually(t, "the Role applies", func() bool {
		_, err := d.Inspect(t.Context(), "x")
		return err == nil
	})
	return d
}

func lockOnce(t *testing.T, c *pawl.Client, name string) error {
	l, err := c.Mutex(name).Lock(t.Context())
	if err != nil {
		return err
	}
	return l.Unlock()
}

func TestLeastPermissions(t *testing.T) {
	d := account(t, `"get","create","patch"`, kubelock.Options{})
	c := pawl.New(d)
	defer c.Close()
	if err := lockOnce(t, c, "x"); err != nil {
		t.Fatal(err)
	}
	var missing []string
	for _, f := range d.Examine(t.Context(), time.Minute) {
		if f.Level != driver.Fine {
			missing = append(missing, f.Check)
		}
	}
	if got := strings.Join(missing, ", "); got != "watch permission, list permission, delete permission" {
		t.Errorf("Examine reports %q", got)
	}
	reader := pawl.New(account(t, `"get"`, kubelock.Options{}))
	defer reader.Close()
	if err := lockOnce(t, reader, "x"); !errors.Is(err, driver.ErrDenied) || !strings.Contains(err.Error(), "bind a Role") {
		t.Errorf("without create: %v", err)
	}
}

func TestMissingNamespace(t *testing.T) {
	c := pawl.New(openWith(t, admin, kubelock.Options{Namespace: "missing"}))
	defer c.Close()
	if err := lockOnce(t, c, "x"); !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), "create the namespace") {
		t.Error(err)
	}
}

func TestSweepFollowsPages(t *testing.T) {
	const names = 120
	d := account(t, `"get","create","patch","watch","list","delete"`, kubelock.Options{Retention: -1})
	c := pawl.New(d)
	defer c.Close()
	for i := range names {
		if err := lockOnce(t, c, fmt.Sprint("order:", i)); err != nil {
			t.Fatal(err)
		}
	}
	held, err := c.Mutex("held").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Unlock()
	_, namespace, _ := strings.Cut(d.Store(), "/")
	sweeper := openWith(t, admin, kubelock.Options{Namespace: namespace, Skew: time.Second, Retention: time.Second})
	deleted := 0
	testkit.Eventually(t, "the unused Leases are deleted", func() bool {
		time.Sleep(200 * time.Millisecond)
		n, err := sweeper.Sweep(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		deleted += n
		return deleted >= names
	})
	if r, err := d.Inspect(t.Context(), "held"); err != nil || len(r.Holds) != 1 {
		t.Errorf("VIOLATION: the held lock after cleanup: %v, %v", r, err)
	}
}

// The server's watch cache lags behind etcd's revision whenever another kind of object was written last.
func TestWatchAfterAnUnrelatedWrite(t *testing.T) {
	d := account(t, `"get","create","patch","watch"`, kubelock.Options{Retention: -1})
	_, namespace, _ := strings.Cut(d.Store(), "/")
	lost := make(chan driver.Signal, 1)
	p, err := d.Enter(t.Context(), driver.Request{Notify: func(s driver.Signal) { lost <- s },
		Hold: driver.Hold{Kind: driver.Exclusive, Name: "x", ID: "a:1", Permits: 1, TTL: time.Hour}})
	if err == nil {
		_, err = p.Try(t.Context(), 1)
	}
	if err == nil {
		err = openWith(t, admin, kubelock.Options{Namespace: namespace}).Release(t.Context(),
			driver.Hold{Name: "x", ID: "a:1"}, driver.End{})
	}
	if err != nil {
		t.Fatal(err)
	}
	post(t, "/api/v1/namespaces/"+namespace+"/configmaps", `{"metadata":{"name":"unrelated"}}`)
	testkit.Eventually(t, "the holder is notified", func() bool { return len(lost) > 0 })
}
