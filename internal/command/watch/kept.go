package watch

import (
	"strings"

	"github.com/pawl-lock/pawl"
)

// Kept reports whether h is a minimum hold: its holder has released the lock, which stays held until Options.MinHold
// is over. The backends mark such a hold in its ID.
func Kept(h pawl.Holder) bool {
	return strings.HasPrefix(h.ID, "kept/") || strings.Contains(h.ID, ":kept") || strings.HasSuffix(h.ID, ".kept")
}

// AcquireSuffix ends the label of a hold of pawl acquire, which exits and leaves the hold to expire.
const AcquireSuffix = ":acquire"

// isDetached reports whether h is a hold of pawl acquire. A renewal shows that another program has such a label.
func (h *Hold) isDetached() bool {
	return strings.HasSuffix(h.Label, AcquireSuffix) && !h.Until.IsZero() && h.Renewed.IsZero()
}
