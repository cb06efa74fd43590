//go:build linux || darwin || freebsd

package filelock

import (
	"fmt"
	"io/fs"
	"syscall"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// markDenied makes err match driver.ErrDenied if the file system has refused access.
func markDenied(err error) error {
	if !driverkit.IsAny(err, fs.ErrPermission, syscall.EROFS) {
		return err
	}
	return fmt.Errorf("%w: %w: give this user access, or choose another directory", driver.ErrDenied, err)
}
