package watch

import (
	"regexp"
	"strings"

	"github.com/pawl-lock/pawl"
)

// DataWarning precedes every offer to force-release a hold that [MayBeData].
const DataWarning = "A force-release deletes this key, which may be an application's data instead of a lock."

// lockOwner matches the ID of a hold of pawl or of Redisson: the UUID of its client, a colon, and a number.
var lockOwner = regexp.MustCompile(`^(kept/)?[0-9a-f-]{36}:`)

// MayBeData reports whether h may be an application's key that a shared layout takes for another client's lock. Such a
// hold has no label, and an ID with a colon that names no client:
//
//	sha1:310b86e0…   plain keys on Redis and Redlock: any string
//	sku:1001         Redisson's layout: a field with a colon and a number, in a small hash
//	etcd:17@42       etcd: a key below the name that ends in hexadecimal digits
//
// With plain keys, a minimum hold of pawl has such an ID too.
func MayBeData(h pawl.Holder) bool {
	return h.Label == "" && strings.Contains(h.ID, ":") && !lockOwner.MatchString(h.ID)
}
