package backend

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// A program that starts before its backend must be able to tell that from a mistake, and from its own shutdown.
func TestOpenWhileTheServerIsDown(t *testing.T) {
	t.Parallel()
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	kubeconfig := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(kubeconfig, fmt.Appendf(nil, `{"current-context": "c",
		"contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
		"clusters": [{"name": "c", "cluster": {"server": "https://%s"}}],
		"users": [{"name": "u", "user": {"token": "t"}}]}`, addr), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, url := range map[string]string{
		"redis":      "redis://ADDR",
		"plain":      "redis://ADDR?layout=plain",
		"cluster":    "redis+cluster://ADDR",
		"sentinel":   "redis+sentinel://ADDR/primary",
		"postgres":   "postgres://u@ADDR/db",
		"mysql":      "mysql://u@ADDR/db",
		"shedlock":   "postgres://u@ADDR/db?layout=shedlock",
		"etcd":       "etcd://ADDR",
		"zookeeper":  "zookeeper://ADDR",
		"s3":         "s3://key:secret@bucket?endpoint=http://ADDR",
		"kubernetes": "kubernetes://default?kubeconfig=" + kubeconfig,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := strings.Replace(url, "ADDR", addr, 1)
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			if _, err := Open(ctx, url, ""); !errors.Is(err, pawl.ErrUnavailable) {
				t.Errorf("got %v, want ErrUnavailable", err)
			}
			ctx, cancel = context.WithCancel(t.Context())
			cancel()
			if _, err := Open(ctx, url, ""); err == nil || errors.Is(err, pawl.ErrUnavailable) {
				t.Errorf("with a cancelled context: got %v, want another error than ErrUnavailable", err)
			}
		})
	}
}
