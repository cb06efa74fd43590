package input

import (
	"context"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func TestRefusedLoginIsDenied(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	anonymous := c.Client()
	enableAuth(t, c)
	addr := c.Members[0].Addr
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	for _, mistake := range []struct{ name, url, says string }{
		{"a wrong password", "user:wrongsecret@" + addr + "/locks", "wrong user name or password"},
		{"an unknown user", "nobody:usersecret@" + addr + "/locks", "wrong user name or password"},
		{"no login", addr + "/locks", "requires a user name and password"},
		{"no permission on the path", "user:usersecret@" + addr + "/other", "lacks a permission"},
	} {
		_, err := etcdlock.Open(ctx, "etcd://"+mistake.url, nil)
		testkit.WantClass(t, "Open with "+mistake.name, err, pawl.ErrDenied, mistake.says)
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("the error shows the password: %v", err)
		}
	}

	user, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Username: "user", Password: "usersecret",
		Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	for says, client := range map[string]*clientv3.Client{"requires a user name": anonymous, "lacks a permission": user} {
		locks := pawl.New(etcdlock.New(client, &etcdlock.Options{Prefix: "other/"}))
		_, err := locks.Mutex("a").Lock(ctx)
		testkit.WantClass(t, "Lock", err, pawl.ErrDenied, says)
		locks.Close()
	}
}
