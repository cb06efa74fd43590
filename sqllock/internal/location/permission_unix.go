//go:build unix

package location

import (
	"errors"
	"io/fs"
	"syscall"
)

// access checks a permission without opening the file. Closing it again would release the locks that the other connections
// of this process have on it.
func access(path string, mode uint32) error {
	if err := syscall.Access(path, mode); err != nil {
		return &fs.PathError{Op: "access", Path: path, Err: err}
	}
	return nil
}

func isForbidden(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)
}
