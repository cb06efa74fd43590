package watch

import (
	"regexp"
	"strings"

	"github.com/pawl-lock/pawl"
)

// DataWarning precedes every offer to force-release a hold that [MayBeData].
const DataWarning = "A force-release deletes this key, which may be an application's data instead of a lock."

// lockOwner matches the ID of a hold of pawl or of Redisson, which begins with the UUID of its client. A minimum
// hold can have "kept/" before it, or on etcd the beginning of a leader's key.
var lockOwner = regexp.MustCompile(`^(kept/|etcd:[0-9a-f]+/[lL])?[0-9a-f-]{36}:`)

// MayBeData reports whether h may be an application's key that a shared layout takes for a lock.
func MayBeData(h pawl.Holder) bool {
	if lockOwner.MatchString(h.ID) {
		return false
	}

	// An application's key is usually shown without a label, and with one of these IDs:
	//
	//	sha1:310b86e0…   plain keys on Redis and Redlock: any string, including a minimum hold of pawl
	//	sku:1001         Redisson's layout: a field with a colon and a number, in a small hash
	//	etcd:17@42       etcd: a key below the name that ends in hexadecimal digits
	isUnknownKey := h.Label == "" && strings.Contains(h.ID, ":")

	// On etcd, a key such as orders/17/owner can pass for pawl's own, and is shown with a token. It is recognized if it
	// never expires, since pawl's own keys always do.
	onlyResemblesOwnKey := h.Token != 0 && h.Remaining < 0

	return isUnknownKey || onlyResemblesOwnKey
}
