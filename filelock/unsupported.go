//go:build !(linux || darwin || freebsd)

package filelock

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/pawl-lock/pawl/driver"
)

// Driver is a [driver.Driver]. There is none on this system.
type Driver struct{ driver.Driver }

// Open returns [errors.ErrUnsupported] on this system.
func Open(string, *Options) (*Driver, error) { return nil, unsupported() }

// Default returns [errors.ErrUnsupported] on this system.
func Default() (string, error) { return "", unsupported() }

// DefaultPath returns [errors.ErrUnsupported] on this system.
func DefaultPath() (string, error) { return "", unsupported() }

// Lifeline returns [errors.ErrUnsupported] on this system.
func (*Driver) Lifeline() (*os.File, error) { return nil, unsupported() }

func unsupported() error {
	return fmt.Errorf("filelock: locks in files need Linux, macOS or FreeBSD; on %s choose a server: %w", runtime.GOOS,
		errors.ErrUnsupported)
}
