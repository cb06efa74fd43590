//go:build unix

package clientgo

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/kubelock"
	"github.com/pawl-lock/pawl/kubelock/kubetest"
)

// ttl is client-go's usual lease duration, with a renew deadline of 10 s and a retry period of 2 s.
const ttl = 15 * time.Second

func TestMain(m *testing.M) {
	if library := os.Getenv("CANDIDATE"); library != "" {
		if err := campaign(library, os.Args[1], os.Args[2], os.Args[3]); err != nil {
			log.Fatal(err)
		}
		return
	}
	os.Exit(m.Run())
}

// reporter prints a line for each request.
type reporter struct{ next http.RoundTripper }

func (r reporter) RoundTrip(req *http.Request) (*http.Response, error) {
	defer fmt.Println("request")
	return r.next.RoundTrip(req)
}

// campaign is a candidate's process. It leads until SIGTERM.
func campaign(library, url, caFile, name string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	config := &rest.Config{Host: url, BearerToken: os.Getenv("TOKEN"), TLSClientConfig: rest.TLSClientConfig{CAFile: caFile},
		WrapTransport: func(next http.RoundTripper) http.RoundTripper { return reporter{next} }}
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return err
	}
	if library == "pawl" {
		d, err := kubelock.New(client, config.Host, kubelock.Options{Namespace: kubetest.Namespace})
		if err != nil {
			return err
		}
		locks := pawl.New(d)
		defer locks.Close()
		return locks.With(pawl.Options{TTL: ttl}).Election(name).Run(ctx, "", func(ctx context.Context) error {
			fmt.Println("leading")
			<-ctx.Done()
			return nil
		})
	}
	leases, err := coordination.NewForConfigAndClient(config, client)
	if err != nil {
		return err
	}
	leaderelection.RunOrDie(ctx, leaderelection.LeaderElectionConfig{
		Lock: &resourcelock.LeaseLock{LeaseMeta: metav1.ObjectMeta{Namespace: kubetest.Namespace, Name: name},
			Client: leases, LockConfig: resourcelock.ResourceLockConfig{Identity: strconv.Itoa(os.Getpid())}},
		LeaseDuration: ttl, RenewDeadline: 10 * time.Second, RetryPeriod: 2 * time.Second, ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{OnStartedLeading: func(context.Context) { fmt.Println("leading") },
			OnStoppedLeading: func() {}}})
	return nil
}

// candidate is a running process.
type candidate struct {
	*os.Process
	requests atomic.Int64
	ledSince atomic.Pointer[time.Time]
}

func start(t testing.TB, s *kubetest.Server, library, name string) *candidate {
	cmd := exec.Command(os.Args[0], s.URL, s.CAFile, name)
	cmd.Env = append(os.Environ(), "CANDIDATE="+library, "TOKEN="+s.Token)
	testkit.DieWithParent(cmd)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	c := &candidate{Process: cmd.Process}
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if now := time.Now(); lines.Text() == "leading" {
				c.ledSince.Store(&now)
			} else {
				c.requests.Add(1)
			}
		}
	}()
	return c
}

func (c *candidate) leads() bool { return c.ledSince.Load() != nil }
