package doctor

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/drivers/checkup"
)

func TestExamineBlamesNoPrivilegeForATimeout(t *testing.T) {
	for err, want := range map[error]bool{context.DeadlineExceeded: false, errors.New("permission denied"): true} {
		var l checkup.List
		CannotTell(&l, "clock", MorePrivileges, err)
		if got := strings.Contains(l[0].Remedy, "privileges"); got != want {
			t.Errorf("after %q, the remedy is %q", err, l[0].Remedy)
		}
	}
}
