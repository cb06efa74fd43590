//go:build unix

package clientgo

import (
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/kubelock"
	"github.com/pawl-lock/pawl/kubelock/kubetest"
)

// The client has the settings of the manual. Its connection becomes silent, while a new one would work.
func TestClientOfClientGoLeavesASilentServer(t *testing.T) {
	t.Setenv("HTTP2_READ_IDLE_TIMEOUT_SECONDS", "3")
	t.Setenv("HTTP2_PING_TIMEOUT_SECONDS", "3")
	s := kubetest.Start(t)
	proxy := testkit.StartProxy(t, strings.TrimPrefix(s.URL, "https://"))
	config := &rest.Config{Host: "https://" + proxy.Addr, BearerToken: s.Token, TLSClientConfig: rest.TLSClientConfig{CAFile: s.CAFile}}
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		t.Fatal(err)
	}
	d, err := kubelock.New(client, config.Host, kubelock.Options{Namespace: kubetest.Namespace})
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d)
	defer locks.Close()
	term, err := locks.Election("leader").Campaign(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer term.Unlock()
	proxy.Forget()
	testkit.MustRenew(t, term)
}
