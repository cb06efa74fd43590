package watch

import (
	"regexp"
	"strings"

	"github.com/pawl-lock/pawl"
)

// DataWarning precedes every offer to force-release a hold that [MayBeData].
const DataWarning = "A force-release deletes this key, which may be an application's data instead of a lock."

// ResultDataWarning precedes every offer to delete a result that [ResultMayBeData].
const ResultDataWarning = "Deleting the result deletes this key, which may be an application's data instead of a result."

// cleanupHold begins the ID of the hold under which pawl deletes an unused record on Kubernetes and S3.
const cleanupHold = "kept/cleanup:"

var (
	// lockOwner matches the ID of a hold of pawl or of Redisson, which begins with the UUID of its client. A minimum
	// hold can have "kept/" before it, or on etcd the beginning of a leader's key.
	lockOwner = regexp.MustCompile(`^(kept/|etcd:[0-9a-f]+/[lL])?[0-9a-f-]{36}:`)

	// lockNode matches the name of a node of Curator's or kazoo's locks on ZooKeeper, which is the ID of its hold.
	lockNode = regexp.MustCompile(`((^|-)(lock-|latch-|lease-|__READ__|__WRIT__)|__r?lock__)[0-9]{10}$`)

	// etcdResult matches the ID of whatever counts as a result on etcd, and ownEtcdResult that of a result of pawl.
	etcdResult    = regexp.MustCompile(`^[0-9a-f]+/y`)
	ownEtcdResult = regexp.MustCompile(`^[0-9a-f]+/y[0-9a-f-]{36}:[0-9]+@`)
)

// MayBeData reports whether h may be an application's key that a shared layout takes for a lock.
func MayBeData(h pawl.Holder) bool {
	if lockOwner.MatchString(h.ID) || strings.HasPrefix(h.ID, cleanupHold) {
		return false
	}
	if lockNode.MatchString(h.ID) {
		return h.Remaining < 0 // The node of a lock is ephemeral.
	}

	// An application's key is usually shown without a label, and with one of these IDs:
	//
	//	sha1:310b86e0…   plain keys on Redis and Redlock: any string, including a minimum hold of pawl
	//	sku:1001         Redisson's layout: a field with a colon and a number, in a small hash
	//	etcd:17@42       etcd: a key below the name that ends in hexadecimal digits
	isUnknownKey := h.Label == "" && strings.Contains(h.ID, ":")

	// etcd and ZooKeeper derive a token from any key that resembles a lock's, such as orders/17/owner or
	// orders/block-0000000017. The other backends show no token for another client's hold.
	onlyResemblesLock := h.Token != 0

	// On ZooKeeper, each node that Curator's withProtection has named counts as a lock, even without a sequence number.
	isProtectedNode := strings.HasPrefix(h.ID, "_c_")

	return isUnknownKey || onlyResemblesLock || isProtectedNode
}

// ResultMayBeData reports whether r may be an application's key on etcd, such as orders/17/year, that passes for a result.
func ResultMayBeData(r pawl.Result) bool {
	return etcdResult.MatchString(r.ID) && !ownEtcdResult.MatchString(r.ID)
}
