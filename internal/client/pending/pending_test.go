package pending

import (
	"slices"
	"testing"

	"github.com/pawl-lock/pawl/driver"
)

func TestEndedReleasesLeaveNothing(t *testing.T) {
	var p Releases
	first, second, other := p.Begin("a", driver.Read, 0), p.Begin("a", driver.Read, 0), p.Begin("b", driver.Read, 0)
	before := p.Of("a")

	p.End(first)
	if !slices.Equal(before, []*Release{first, second}) || !slices.Equal(p.Of("a"), []*Release{second}) {
		t.Errorf("got %v before the end of the first, and %v after it", before, p.Of("a"))
	}

	p.End(second)
	p.End(other)
	if len(p.byName) > 0 || p.count.Load() > 0 {
		t.Errorf("%d releases and %d names are left", p.count.Load(), len(p.byName))
	}
}
