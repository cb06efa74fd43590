package checkup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
)

func TestAdviceOnAFailedCheckFitsItsError(t *testing.T) {
	const privileges, server, either = "run pawl doctor as a user", "check that the backend", "see the error"
	for err, want := range map[error]string{
		driver.ErrDenied:         privileges,
		fs.ErrPermission:         privileges,
		context.DeadlineExceeded: server,
		os.ErrDeadlineExceeded:   server,
		io.EOF:                   server,
		driver.ErrUnavailable:    server,
		&net.OpError{Op: "dial", Err: errors.New("connection refused")}: server,
		errors.New("ERR unknown command"):                               either,
	} {
		var l List
		l.NotChecked("clock", fmt.Errorf("read the clock: %w", err))
		if !strings.HasPrefix(l[0].Remedy, want) || l[0].Level != driver.Warning {
			t.Errorf("after %q: %+v, want a warning whose remedy begins with %q", err, l[0], want)
		}
	}
}
