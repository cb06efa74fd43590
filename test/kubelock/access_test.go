//go:build unix

package kubernetes_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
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

func newNamespace(t *testing.T) string {
	namespace := strings.ToLower(rand.Text())
	post(t, "/api/v1/namespaces", `{"metadata":{"name":%q}}`, namespace)
	return namespace
}

// clientOf returns a client with the token of a service account.
func clientOf(t *testing.T, namespace, account string) *http.Client {
	var request struct{ Status struct{ Token string } }
	path := "/api/v1/namespaces/" + namespace + "/serviceaccounts/" + account + "/token"
	if err := json.Unmarshal(post(t, path, `{}`), &request); err != nil {
		t.Fatal(err)
	}
	return server.Client(request.Status.Token)
}

// rule returns the rule of a Role that allows verbs on Leases: on those with the names, or on all.
func rule(verbs, names string) string {
	return fmt.Sprintf(`{"apiGroups":["coordination.k8s.io"],"resources":["leases"],"verbs":[%s],"resourceNames":[%s]}`,
		verbs, names)
}

// account returns a driver for a new service account that may use verbs on the Leases of a new namespace.
func account(t *testing.T, verbs string, o kubelock.Options) *kubelock.Driver {
	return accountWith(t, rule(verbs, ""), o)
}

func accountWith(t *testing.T, rules string, o kubelock.Options) *kubelock.Driver {
	o.Namespace = newNamespace(t)
	core, rbac := "/api/v1/namespaces/"+o.Namespace, "/apis/rbac.authorization.k8s.io/v1/namespaces/"+o.Namespace
	post(t, core+"/serviceaccounts", `{"metadata":{"name":"app"}}`)
	post(t, rbac+"/roles", `{"metadata":{"name":"pawl"},"rules":[%s]}`, rules)
	post(t, rbac+"/rolebindings", `{"metadata":{"name":"pawl"},"roleRef":{"kind":"Role","name":"pawl"},
		"subjects":[{"kind":"ServiceAccount","name":"app"}]}`)
	d := openWith(t, clientOf(t, o.Namespace, "app"), o)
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
	if err := d.Ping(t.Context()); err != nil {
		t.Errorf("Ping without the permission to read namespaces: %v", err)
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

func TestRoleForOneName(t *testing.T) {
	d := accountWith(t, rule(`"create"`, "")+","+rule(`"get","patch","watch"`, `"x"`), kubelock.Options{Retention: -1})
	c := pawl.New(d).With(pawl.Options{TTL: time.Hour}) // so that only the watch can report the loss
	defer c.Close()
	if err := lockOnce(t, c, "y"); !errors.Is(err, driver.ErrDenied) {
		t.Errorf("a name that the Role does not list: %v", err)
	}
	l, err := c.Mutex("x").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	info, err := c.Inspect(t.Context(), "x")
	if err != nil || len(info.Holders) != 1 {
		t.Fatal(info, err)
	}
	_, namespace, _ := strings.Cut(d.Store(), "/")
	operator := pawl.New(openWith(t, admin, kubelock.Options{Namespace: namespace}))
	defer operator.Close()
	if err := operator.Steal(t.Context(), "x", info.Holders[0]); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the holder is notified", func() bool { return l.Err() != nil })
}

// messages is a slog.Handler that collects the messages.
type messages struct {
	slog.Handler
	text sync.Map
}

func (*messages) Enabled(context.Context, slog.Level) bool { return true }

func (m *messages) Handle(_ context.Context, r slog.Record) error {
	m.text.Store(r.Message, true)
	return nil
}

func (m *messages) contain(part string) (found bool) {
	for text := range m.text.Range {
		found = found || strings.Contains(text.(string), part)
	}
	return found
}

func TestMissingCleanupPermissionIsAWarning(t *testing.T) {
	log := &messages{Handler: slog.DiscardHandler}
	c := pawl.New(account(t, `"get","create","patch","watch"`,
		kubelock.Options{Skew: time.Second, Retention: time.Second, Logger: slog.New(log)}))
	defer c.Close()
	if err := lockOnce(t, c, "x"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the warning", func() bool { return log.contain("cleanup is not permitted") })
	if err := lockOnce(t, c, "x"); err != nil {
		t.Error(err)
	}
}

// The API server accepts the example's manifest, and its Role has every permission that pawl uses.
func TestExampleManifest(t *testing.T) {
	manifest, err := os.ReadFile("../../examples/kubernetes/manifest.yaml")
	if err != nil {
		t.Fatal(err)
	}
	namespace := newNamespace(t)
	header := regexp.MustCompile(`apiVersion: (.+)\nkind: (.+)`)
	for object := range strings.SplitSeq(string(manifest), "---\n") {
		m, root := header.FindStringSubmatch(object), "/apis/"
		if m[1] == "v1" {
			root = "/api/"
		}
		res, err := admin.Post(server.URL+root+m[1]+"/namespaces/"+namespace+"/"+strings.ToLower(m[2])+
			"s?fieldValidation=Strict", "application/yaml", strings.NewReader(object))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		if res.Body.Close(); res.StatusCode != http.StatusCreated {
			t.Fatalf("%s: %s", m[2], body)
		}
	}
	d := openWith(t, clientOf(t, namespace, "reports"), kubelock.Options{Namespace: namespace})
	testkit.Eventually(t, "Examine finds nothing missing", func() bool {
		return !slices.ContainsFunc(d.Examine(t.Context(), time.Minute),
			func(f driver.Finding) bool { return f.Level != driver.Fine })
	})
}

func TestMissingNamespace(t *testing.T) {
	c := pawl.New(openWith(t, admin, kubelock.Options{Namespace: "missing"}))
	defer c.Close()
	if err := lockOnce(t, c, "x"); !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), "create the namespace") {
		t.Error(err)
	}
}

// A 403 that no Role can correct must not ask for one.
func TestForbiddenForAnotherReason(t *testing.T) {
	terminating, full := newNamespace(t), newNamespace(t)
	if _, err := server.Do(http.MethodDelete, "/api/v1/namespaces/"+terminating, "{}"); err != nil {
		t.Fatal(err)
	}
	const none = `{"hard":{"count/leases.coordination.k8s.io":"0"}`
	quotas := "/api/v1/namespaces/" + full + "/resourcequotas"
	post(t, quotas, `{"metadata":{"name":"leases"},"spec":%s}}`, none)
	if _, err := server.Do(http.MethodPatch, quotas+"/leases/status",
		`{"status":`+none+`,"used":{"count/leases.coordination.k8s.io":"0"}}}`); err != nil {
		t.Fatal(err)
	}
	for namespace, want := range map[string]string{terminating: "choose another", full: "raise the quota"} {
		c := pawl.New(openWith(t, admin, kubelock.Options{Namespace: namespace, Retention: -1}))
		defer c.Close()
		var err error
		testkit.Eventually(t, "admission refuses a new Lease", func() bool {
			err = lockOnce(t, c, rand.Text())
			return err != nil
		})
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestWrongScheme(t *testing.T) {
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	for _, url := range []string{strings.Replace(server.URL, "https", "http", 1), plain.Listener.Addr().String()} {
		d, err := kubelock.New(admin, url, kubelock.Options{Namespace: "default"})
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		// Go's server closes the connection after its response to plain HTTP, which may cut the response off.
		testkit.Eventually(t, "a response", func() bool {
			_, err = d.Inspect(t.Context(), "x")
			return errors.Is(err, driver.ErrInvalid) || strings.Contains(err.Error(), "HTTPS")
		})
		if !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), "the API server's URL") {
			t.Errorf("%s: %v", url, err)
		}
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

// client-go's Role allows creating a Lease, but not pawl's renewal. The lock would be granted and lost after one TTL.
func TestRoleWithoutPatch(t *testing.T) {
	c := pawl.New(account(t, `"get","create","update"`, kubelock.Options{}))
	defer c.Close()
	if l, err := c.Mutex("x").Lock(t.Context()); !errors.Is(err, driver.ErrDenied) || !strings.Contains(err.Error(), "patch") {
		t.Errorf("got %v, want a denial that names patch", err)
		l.Unlock()
	}
}

// client-go before 0.27 waits for its own lease duration, whatever the Lease says.
func TestTTLAboveThatOfClientGoIsAWarning(t *testing.T) {
	for ttl, want := range map[time.Duration]bool{15 * time.Second: false, 30 * time.Second: true} {
		namespace, log := newNamespace(t), &messages{Handler: slog.DiscardHandler}
		post(t, "/apis/coordination.k8s.io/v1/namespaces/"+namespace+"/leases",
			`{"metadata":{"name":"x"},"spec":{"holderIdentity":"pod","leaseDurationSeconds":15}}`)
		d := openWith(t, admin, kubelock.Options{Namespace: namespace, Logger: slog.New(log)})
		p, err := d.Enter(t.Context(), driver.Request{Notify: func(driver.Signal) {},
			Hold: driver.Hold{Kind: driver.Leader, Name: "x", ID: "a:1", Permits: 1, TTL: ttl}})
		if err == nil {
			_, err = p.Try(t.Context(), 1)
		}
		if !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("%sa campaign beside a client-go leader gave %v", testkit.ViolationIf(err == nil), err)
		}
		if warned := log.contain("client-go before 0.27"); warned != want {
			t.Errorf("with a TTL of %v, a warning: %v", ttl, warned)
		}
	}
}
