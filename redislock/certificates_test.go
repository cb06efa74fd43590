package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestRenewedCertificatesAreUsed(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir := t.TempDir()
	cert, key := certtest.Files(t, dir)
	network := testkit.StartProxy(t, certtest.Relay(t, redistest.Start(t).Addr, cert, key))
	d, err := redislock.Open(ctx, "rediss://"+network.Addr+"?ca="+cert+"&cert="+cert+"&key="+key, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d)
	defer locks.Close()
	certtest.Files(t, dir)
	network.Cut()
	if err := locks.Mutex("a").Do(ctx, func(context.Context) error { return nil }); err != nil {
		t.Error(err)
	}
}

// The URL names the host "localhost", and a real cluster node or Sentinel announces a relay with the given certificate.
func TestCertificatesOfAnnouncedServers(t *testing.T) {
	t.Parallel()
	trusted, unknown := certtest.NewAuthority(t), certtest.NewAuthority(t)
	node, sentinels := redistest.NewCluster(t, 1, false, 60_000).Primaries[0], locktest.SteadySentinel(t)
	sentinel, primary := sentinels.Sentinels[0], sentinels.Primary()
	byName := func(s *redistest.Server) string {
		return strings.Replace(trusted.Relay(s.Addr, "localhost", time.Hour), "127.0.0.1", "localhost", 1)
	}
	lock := func(url string) error {
		d, err := redislock.Open(t.Context(), url, nil)
		if err != nil {
			return err
		}
		locks := pawl.New(d)
		defer locks.Close()
		return locks.Mutex("a").Do(t.Context(), func(context.Context) error { return nil })
	}
	for i, c := range []struct {
		authority *certtest.Authority
		host      string
		validFor  time.Duration
		refusal   string
	}{
		{trusted, "localhost", time.Hour, ""},
		{trusted, "127.0.0.1", time.Hour, ""},
		{trusted, "other.test", time.Hour, "127.0.0.1"},
		{trusted, "127.0.0.2", time.Hour, "not 127.0.0.1"},
		{trusted, "localhost", -time.Minute, "expired"},
		{unknown, "localhost", time.Hour, "unknown authority"},
	} {
		announce := func(s *redistest.Server) (port string) {
			_, port, _ = net.SplitHostPort(c.authority.Relay(s.Addr, c.host, c.validFor))
			return port
		}
		node.Do("CONFIG", "SET", "cluster-announce-ip", "127.0.0.1", "cluster-announce-port", announce(node))
		name := fmt.Sprint("primary", i)
		sentinel.Do("SENTINEL", "MONITOR", name, "127.0.0.1", announce(primary), "2")
		for _, url := range []string{"rediss+cluster://" + byName(node), "rediss+sentinel://" + byName(sentinel) + "/" + name} {
			err := lock(url + "?ca=" + trusted.File)
			refused := errors.Is(err, pawl.ErrDenied) && strings.Contains(err.Error(), c.refusal)
			if c.refusal == "" && err != nil || c.refusal != "" && !refused {
				t.Errorf("%s with a certificate for %s: got %v, want the refusal %q", url, c.host, err, c.refusal)
			}
		}
	}
	// A server that has a name is verified only by that.
	other := strings.Replace(trusted.Relay(node.Addr, "127.0.0.1", time.Hour), "127.0.0.1", "localhost", 1)
	if err := lock("rediss+cluster://" + other + "?addr=" + trusted.Relay(node.Addr, "other.test", time.Hour) + "&ca=" +
		trusted.File); !errors.Is(err, pawl.ErrDenied) {
		t.Errorf("a name with the certificate of another host in the URL: %v", err)
	}
}
