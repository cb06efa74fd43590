package input

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
)

// The driver bypasses the library's retries, but a caller's client must still replace its token.
func TestCallersClientReplacesAnExpiredToken(t *testing.T) {
	t.Parallel()
	const tokenTTL = 2 * time.Second
	c := jwtCluster(t, tokenTTL, false)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{c.Members[0].Addr}, Username: "user",
		Password: "usersecret", Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	d := etcdlock.New(client, &etcdlock.Options{Prefix: "locks/"})
	defer d.Close()
	afterExpiry := func(what string, call func() error) {
		time.Sleep(tokenTTL + time.Second)
		if err := call(); err != nil {
			t.Fatalf("%s after the token has expired: %v", what, err)
		}
	}
	p, r := enter(t, d, "x")
	afterExpiry("Try", func() error { _, err := p.Try(t.Context(), 1); return err })
	afterExpiry("Renew", func() error { return d.Renew(t.Context(), []driver.Hold{r.Hold})[0] })
	afterExpiry("Leave", func() error { return p.Leave(t.Context()) })
}
