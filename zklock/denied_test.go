package zklock_test

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// startSecure starts a server that requires a client certificate. It returns its secure address, and the file of its own
// certificate.
func startSecure(t *testing.T) (addr, ca string) {
	t.Helper()
	ca = filepath.Join(t.TempDir(), "server.pem")
	certificate(t, ca)
	addr = unusedAddr(t)
	_, port, _ := net.SplitHostPort(addr)
	zktest.Start(t, zktest.Config{Lines: []string{
		"secureClientPort=" + port,
		"secureClientPortAddress=127.0.0.1",
		"serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
		"ssl.keyStore.location=" + ca,
		"ssl.keyStore.type=PEM",
		"ssl.trustStore.location=" + ca,
		"ssl.trustStore.type=PEM",
	}})
	return addr, ca
}

func unusedAddr(t *testing.T) string {
	t.Helper()
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// unfinishedHandshake matches the line in the error of Open for a server that has not responded in time.
var unfinishedHandshake = regexp.MustCompile(`127\.0\.0\.1:\d+: .*(i/o timeout|deadline exceeded|did not respond)`)

// openError returns the error of Open, whatever its class. It retries only if a busy server has not finished a handshake.
func openError(t *testing.T, url string, timeout time.Duration) (err error) {
	t.Helper()
	testkit.Retry(t, testkit.Timeout, "every server finishes a handshake", func() error {
		_, err = zklock.Open(ctxFor(t, timeout), url, nil)
		_, diagnosis, _ := strings.Cut(fmt.Sprint(err), "\n") // The first line has the timeout of Open itself.
		if unfinishedHandshake.MatchString(diagnosis) {
			return err
		}
		return nil
	})
	return err
}

func TestRefusedCertificateIsDenied(t *testing.T) {
	t.Parallel()
	secure, serverCA := startSecure(t)
	otherCert, otherKey := certtest.Files(t, t.TempDir())
	ca := certtest.NewAuthority(t)
	expired, misnamed := ca.Relay(server.Addr, "127.0.0.1", -time.Minute), ca.Relay(server.Addr, "other.test", time.Hour)

	for name, location := range map[string]string{
		"an unknown authority":            secure + "?ca=" + ca.File,
		"an expired certificate":          expired + "?ca=" + ca.File,
		"another name":                    misnamed + "?ca=" + ca.File,
		"two members":                     expired + "," + misnamed + "?ca=" + ca.File,
		"no client certificate":           secure + "?ca=" + serverCA,
		"no client certificate, TLS 1.3":  certtest.Relay(t, server.Addr, otherCert, otherKey) + "?ca=" + otherCert,
		"an untrusted client certificate": secure + "?ca=" + serverCA + "&cert=" + otherCert + "&key=" + otherKey,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := openError(t, "zks://"+location, time.Second)
			testkit.WantClass(t, "Open", err, pawl.ErrDenied, "certificate", "ca, cert and key")
			wantIs(t, "Open waits for its context", err, context.DeadlineExceeded)
		})
	}
}

// A handshake takes longer than the diagnosis at the end of Open may.
func TestRefusedCertificateIsDeniedAtHighLatency(t *testing.T) {
	t.Parallel()
	ca := certtest.NewAuthority(t)
	network := testkit.StartProxy(t, ca.Relay(server.Addr, "other.test", time.Hour))
	network.Delay(200 * time.Millisecond)

	err := openError(t, "zks://"+network.Addr+"?ca="+ca.File, 2*time.Second)
	testkit.WantClass(t, "Open", err, pawl.ErrDenied, "certificate")
}

func TestOneMemberWithABadCertificateIsNoDenial(t *testing.T) {
	t.Parallel()
	ca := certtest.NewAuthority(t)
	bad := ca.Relay(server.Addr, "127.0.0.1", -time.Minute)
	beside := func(other string) string { return "zks://" + bad + "," + other + "/locks?ca=" + ca.File }

	_, err := zklock.Open(ctxFor(t, time.Second), beside(unusedAddr(t)), nil)
	testkit.WantClass(t, "Open while the other member is down", err, pawl.ErrUnavailable)

	open(t, beside(ca.Relay(server.Addr, "127.0.0.1", time.Hour)), nil)
}
