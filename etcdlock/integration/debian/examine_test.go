package debian

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
)

// The status of etcd 3.4 has no quota, and that of the current version has.
func TestExamineSaysWhenSpaceIsNotChecked(t *testing.T) {
	for _, opts := range []etcdtest.Options{{Debian: true}, {}} {
		found := suite.Open(t, etcdtest.Start(t, opts).URL, nil).Examine(t.Context(), time.Minute)
		notChecked := slices.ContainsFunc(found, func(f driver.Finding) bool {
			return f.Check == "space" && f.Level == driver.Fine && strings.HasPrefix(f.Why, "not checked")
		})
		if notChecked != opts.Debian {
			t.Errorf("with %+v: %+v", opts, found)
		}
	}
}
