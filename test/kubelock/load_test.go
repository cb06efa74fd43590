//go:build unix

package kubernetes_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/loadtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/kubelock"
)

// A relay adds the faults. Package kubelock has the other faults too, on a model of the server.
func TestLoadLevelsOff(t *testing.T) {
	target, _ := url.Parse(server.URL)
	start := func(t *testing.T, m *loadtest.Model, _ loadtest.Fault) loadtest.Backend {
		proxy := httputil.NewSingleHostReverseProxy(target)
		proxy.Transport, proxy.ErrorLog = admin.Transport, log.New(io.Discard, "", 0)
		relay, namespace := loadtest.StartHTTP(t, m, proxy), newNamespace(t)
		return relay.Backend(func() loadtest.Client {
			d, err := kubelock.New(relay.HTTP2Client(), "http://relay.invalid", kubelock.Options{Namespace: namespace})
			if err != nil {
				t.Fatal(err)
			}
			return loadtest.Pawl(t, d)
		})
	}
	loadtest.Run(t, loadtest.Harness{Start: start, Faults: loadtest.HTTPFaults, Requests: 30, Connections: 10})
}

// The service exits when Run fails, without Close, and starts again.
func TestRestartClearsAQuotaOfUnusedLeases(t *testing.T) {
	const quota = 5
	namespace := newNamespace(t)
	earlier := intercepted(t, namespace, admin.Transport.RoundTrip)
	for i := range quota {
		if err := lockOnce(t, earlier, fmt.Sprint("order-", i)); err != nil {
			t.Fatal(err)
		}
	}
	post(t, "/api/v1/namespaces/"+namespace+"/resourcequotas", `{"metadata":{"name":"leases"},"spec":{"hard":%s}}`, count(quota))
	o := kubelock.Options{Namespace: namespace, Skew: time.Second, Retention: 2 * time.Second}
	time.Sleep(o.Retention + 3*time.Second) // A token can be a second ahead, and the Date header a second behind.
	recount(t, namespace, quota)
	testkit.Eventually(t, "the quota applies", func() bool {
		_, err := server.Do(http.MethodPost, leasesOf(namespace)+"?dryRun=All", `{"metadata":{"name":"x"}}`)
		return err != nil && strings.Contains(err.Error(), "exceeded quota")
	})

	run := func(o kubelock.Options) (ran bool, err error) {
		ctx, stop := context.WithTimeout(t.Context(), testkit.Timeout)
		defer stop()
		locks := pawl.New(openWith(t, admin, o))
		t.Cleanup(func() { locks.Close() })
		err = locks.Schedule("report", time.Hour).Run(ctx, func(context.Context) error {
			ran = true
			stop()
			return nil
		})
		return ran, err
	}
	if _, err := run(kubelock.Options{Namespace: namespace, Skew: o.Skew, Retention: -1}); !errors.Is(err, pawl.ErrDenied) {
		t.Fatalf("without cleanup, Run returned %v", err)
	}
	if n := recount(t, namespace, quota); n != quota {
		t.Fatalf("without cleanup, %d of %d Leases are left", n, quota)
	}
	if _, err := run(o); !errors.Is(err, pawl.ErrDenied) {
		t.Fatalf("Run returned %v", err)
	}
	if n := recount(t, namespace, quota); n > 0 {
		t.Fatalf("%d Leases are left when Run returns", n)
	}
	testkit.Eventually(t, "the job runs after a restart", func() bool {
		ran, _ := run(o)
		return ran
	})
}

func leasesOf(namespace string) string {
	return "/apis/coordination.k8s.io/v1/namespaces/" + namespace + "/leases"
}

func count(n int) string { return fmt.Sprintf(`{"count/leases.coordination.k8s.io":"%d"}`, n) }

// recount does the work of the quota controller, which does not run. It returns the number of Leases.
func recount(t *testing.T, namespace string, quota int) int {
	t.Helper()
	var list struct{ Items []struct{} }
	content, err := server.Do(http.MethodGet, leasesOf(namespace), "")
	if err := errors.Join(err, json.Unmarshal(content, &list)); err != nil {
		t.Fatal(err)
	}
	status := fmt.Sprintf(`{"status":{"hard":%s,"used":%s}}`, count(quota), count(len(list.Items)))
	if _, err := server.Do(http.MethodPatch, "/api/v1/namespaces/"+namespace+"/resourcequotas/leases/status", status); err != nil {
		t.Fatal(err)
	}
	return len(list.Items)
}
