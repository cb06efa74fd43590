package history

import (
	"crypto/sha256"
	"encoding/binary"
)

// Changes tells the nodes of all jobs of a backend which jobs an operator has changed. It has a fixed size, however many
// those are.
//
// Each job has two of the counters, and a change raises both. A reader compares them with those that it has read last. So it
// misses no job, but may also find one whose two counters have both been raised by others. After one change, that is one
// job in a million. After 100 changes it is one in a hundred, and after 1,000 four in ten.
type Changes struct {
	Version int64 `json:"-"` // 0 if nothing is stored

	Counters []byte `json:"counters"`
}

const countersPerHash = 1024

// DecodeChanges is Decode for the changes. A damaged entry has none, and has no version.
func DecodeChanges(value []byte) Changes {
	c, version, _ := decode[Changes](value)
	if len(c.Counters) != 2*countersPerHash {
		c.Counters = make([]byte, 2*countersPerHash)
	}
	c.Version = version
	return c
}

// countersOf returns the indices of a job's counters. They are a stored format.
func countersOf(job string) (int, int) {
	hash := sha256.Sum256([]byte(job))
	first, second := binary.BigEndian.Uint16(hash[0:]), binary.BigEndian.Uint16(hash[2:])
	return int(first % countersPerHash), countersPerHash + int(second%countersPerHash)
}

// Add notes a change of job. A counter never returns to 0, which is what a reader compares with at first.
func (c Changes) Add(job string) {
	i, j := countersOf(job)
	c.Counters[i] = c.Counters[i]%255 + 1
	c.Counters[j] = c.Counters[j]%255 + 1
}

// Has reports whether job may have been changed since earlier was read.
func (c Changes) Has(job string, earlier Changes) bool {
	i, j := countersOf(job)
	return c.Counters[i] != earlier.Counters[i] && c.Counters[j] != earlier.Counters[j]
}
