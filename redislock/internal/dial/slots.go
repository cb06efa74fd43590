package dial

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// A script and its WAIT must use one connection. A cluster client of rueidis would redirect only the script, so such a
// pipeline is sent to one node directly. rueidis does not expose its slot table, so the node is guessed, and a wrong one
// redirects.

// node returns the node at addr, or with "" one that may have key.
func (c *client) node(ctx context.Context, addr, key string) (rueidis.Client, string, error) {
	nodes := c.Client.Nodes()
	if addr == "" {
		addr = c.owners.guess(c.slot(key))
		if nodes[addr] == nil {
			for addr = range nodes { // any node redirects to the right one
				break
			}
		}
	}
	if nodes[addr] == nil { // rueidis learns of a node by following a redirect itself
		c.Client.Do(c.sharedContext(ctx), c.B().Arbitrary("EXISTS").Keys(key).Build())
		nodes = c.Client.Nodes()
	}
	for known, node := range nodes {
		if known == addr || strings.HasPrefix(addr, ":") && strings.HasSuffix(known, addr) { // no host: the same one
			return node, known, nil
		}
	}
	return nil, "", fmt.Errorf("the client does not know the node %s", addr)
}

func (c *client) slot(key string) uint16 {
	cmd := c.B().Get().Key(key).Build()
	return cmd.Slot()
}

// slotOwners remembers which node has answered for which slot, since rueidis does not expose its slot table.
type slotOwners struct {
	mu    sync.Mutex
	slots []uint16 // sorted
	addrs []string
}

// guess returns the owner of the nearest slot that is known, or "". Nodes own ranges of slots.
func (o *slotOwners) guess(slot uint16) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	i, _ := slices.BinarySearch(o.slots, slot)
	if i == len(o.slots) || (i > 0 && slot-o.slots[i-1] < o.slots[i]-slot) {
		i--
	}
	if i < 0 {
		return ""
	}
	return o.addrs[i]
}

// learn records what the node at addr has answered for a slot.
func (o *slotOwners) learn(slot uint16, addr string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	refusal, refused := err.(wire.Refusal)
	i, found := slices.BinarySearch(o.slots, slot)
	switch {
	case err != nil && (!refused || strings.Contains(string(refusal), "READONLY")): // it may have failed over
		o.slots, o.addrs = nil, nil
	case err != nil:
	case found:
		o.addrs[i] = addr
	default:
		o.slots, o.addrs = slices.Insert(o.slots, i, slot), slices.Insert(o.addrs, i, addr)
	}
}
