package zklock

import (
	"fmt"
	"sync"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
)

// ErrSessionFull is returned, at once, for a lock whose nodes would exceed [Options.MaxSessionBytes]. It matches
// [github.com/pawl-lock/pawl.ErrInvalid].
var ErrSessionFull = fmt.Errorf("%w: the ZooKeeper session has too many nodes", driver.ErrInvalid)

const (
	// defaultSessionBytes leaves a quarter of the 2 MiB that servers can read from their leader and their log by default
	// (jute.maxbuffer plus zookeeper.jute.maxbuffer.extrasize).
	defaultSessionBytes = 1536 << 10

	maxRequestBytes = 1_000_000 // servers close the connection beyond jute.maxbuffer, by default 1 MiB
	maxWeight       = 1000
	maxValue        = 64 << 10
	maxResult       = 900 << 10 // leaves room for three paths of the longest name
)

// budget bounds the paths of the session's ephemeral nodes. The transaction that closes a session lists them all, and
// servers that cannot read it neither serve nor restart. Room is reserved before a node is requested, and freed when
// the node is known to be gone.
type budget struct {
	mu          sync.Mutex
	used, limit int
}

func (b *budget) reserve(n int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+n > b.limit {
		return fmt.Errorf("zklock: %w: their paths would take %d bytes, and Options.MaxSessionBytes is %d: "+
			"release locks, use shorter names, or spread the locks over several drivers", ErrSessionFull, b.used+n, b.limit)
	}
	b.used += n
	return nil
}

// transfer reserves room regardless of the limit, for nodes that replace others whose room is about to be freed.
func (b *budget) transfer(n int) { b.free(-n) }

func (b *budget) free(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
}

// pathBytes returns the most that the path of one node of a hold takes in a transaction, length included.
func pathBytes(dir string, h driver.Hold) int {
	n := 4 + len(dir+"/"+tag(h.ID+roleMinHold)+baseOf(h.Kind)) + 10
	if h.Kind == driver.Permits {
		n += len("/" + leasesDir)
	}
	return n
}

// requestBytes returns the size of the largest request for a hold: the one that creates its nodes with data, or the one
// that replaces each of them for a minimum hold. A persistent one needs up to 13 more bytes for each permit, for which
// maxRequestBytes leaves room.
func requestBytes(dir string, h driver.Hold, data []byte, acls []zk.ACL) int {
	const opHeader = 9
	path := pathBytes(dir, h)
	create := opHeader + path + 12 // the lengths of data and ACL, and flags
	for _, acl := range acls {
		create += 12 + len(acl.Scheme) + len(acl.ID)
	}
	return h.Permits*(create+opHeader+path+4) + 2*path + len(data)
}
