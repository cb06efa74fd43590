//go:build unix && !aix && !solaris

package kubeconfig

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/textfile"
	"github.com/pawl-lock/pawl/internal/task"
)

// lockLogin excludes the other pawl processes that refresh tokens in the kubeconfig at path. Unlike kubectl's lock file,
// this lock ends with its process. It returns without the lock if ctx ends, or if the file cannot be locked.
func lockLogin(ctx context.Context, path string) (unlock func()) {
	if !textfile.IsRegular(path) {
		return func() {}
	}
	f, err := os.Open(path)
	if err != nil {
		return func() {}
	}
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if !errors.Is(err, syscall.EWOULDBLOCK) || !task.Sleep(ctx, 20*time.Millisecond) {
			return func() { f.Close() }
		}
	}
}
