package redislock

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"
)

// name is a lock's name as Redis has it.
type name struct {
	main string // Redisson's key; "" in pawl's own layout
	own  string // what pawl's own keys begin with; without main, the lock itself
}

// ownPrefix is what pawl's own keys begin with, in any layout, unless Options.Prefix says otherwise.
const ownPrefix = "pawl:"

// ownName puts the name in braces: so all its keys are in one slot of a cluster, and none of another name's is equal to
// one of them, since a lock ends in "}" and the others do not.
func ownName(prefix, n string) name { return name{own: prefix + "{" + n + "}"} }

// redissonName derives pawl's own keys from Redisson's, in its slot: that of the braces in the name, if it has some.
func redissonName(key string) name {
	if strings.Contains(key, "{") {
		return name{key, ownPrefix + "java::" + key + ":"}
	}
	return name{key, ownPrefix + "java:{" + key + "}"}
}

// tag returns what Redisson's derived keys and channels have in their names.
func (n name) tag() string {
	if strings.Contains(n.main, "{") {
		return n.main
	}
	return "{" + n.main + "}"
}

// braced reports whether Redisson takes the queue and the permits of this name for those of the name without its
// braces. pawl keeps them apart, and does not share them for such a name.
func (n name) braced() bool {
	return strings.HasPrefix(n.main, "{") && strings.HasSuffix(n.main, "}") && strings.Count(n.main, "{") == 1
}

// theirs is a key whose name Redisson derives.
func (n name) theirs(before, behind string) string {
	if n.braced() {
		return n.own + ":" + before + behind
	}
	return before + n.tag() + behind
}

// keys returns those of a script: the lock, which is main or own, and what belongs to it.
func (n name) keys(more ...string) []string {
	text := n.own + ":due" + n.own + ":token" + n.own + ":line" + n.own + ":who" // one allocation
	token := len(n.own) + len(":due")
	queue := token + len(n.own) + len(":token")
	details := queue + len(n.own) + len(":line")
	return append([]string{cmp.Or(n.main, n.own), text[:token], text[token:queue], text[queue:details], text[details:]},
		more...)
}

// derived reports whether a key looks like one that Redisson derives from the name of another lock, or is pawl's own.
func derived(key string) bool {
	if rest, ok := strings.CutPrefix(key, "redisson_"); ok {
		word, _, colon := strings.Cut(rest, ":")
		return colon && strings.Trim(word, "abcdefghijklmnopqrstuvwxyz_") == ""
	}
	open := strings.IndexByte(key, '{')
	if open < 0 || strings.HasPrefix(key, ownPrefix) {
		return strings.HasPrefix(key, ownPrefix)
	}
	i := strings.LastIndex(key[open:], ":rwlock_timeout:")
	return strings.HasSuffix(key[open:], ":timeout") || i >= 0 &&
		strings.Trim(key[open+i+len(":rwlock_timeout:"):], "0123456789") == ""
}

// permitNames returns the names of the permits of a hold in Redisson's layout: 16 bytes each. A permit of another
// client is known by its own name alone, in hex.
func permitNames(id string, n int) []string {
	if b, err := hex.DecodeString(id); err == nil && len(b) == 16 {
		return []string{string(b)}
	}
	out := make([]string, n)
	for i := range out {
		sum := sha256.Sum256([]byte(id + "/" + strconv.Itoa(i+1)))
		out[i] = string(sum[:16])
	}
	return out
}
