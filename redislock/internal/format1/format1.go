// Package format1 reads the keys of stored format 1. [Layout.Used] finds them, and [Layout.Migrate] copies what they
// hold to the current keys.
//
// These keys matter. N is the prefix and the name; {N} is :N if N contains a brace. All of them expire.
//
//	N                 hash    a mutex or read-write lock; the field of a minimum hold has ":kept" after the hold's ID
//	pawl_lock:{N}     hash    an election or a once; the field "done" is its result
//	pawl_permits:{N}  zset    "<ID>/<number>" for each permit, by expiry
//	pawl_token:{N}    string  the last token of the name, in the form that tokens.lua describes
//	pawl_clock:       string  the highest token of all other names; not in a cluster
//	pawl_who:<uuid>   string  exists while a client is active, and for up to 15 minutes longer
//
// A migration deletes none of them. It marks the tokens that it has copied, so that only later use of format 1 is
// reported: it rewrites a token key as "<last>+", which format 1 reads but never writes, and stores the value of
// pawl_clock: in the key "migrated" behind the driver's own prefix.
package format1

import (
	"context"
	"embed"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

const (
	keyPrefix     = "pawl_"
	clockKey      = "pawl_clock:"
	lockPrefix    = "pawl_lock:"
	permitsPrefix = "pawl_permits:"
	tokenPrefix   = "pawl_token:"
	clientPrefix  = "pawl_who:"
)

//go:embed lua
var files embed.FS

var (
	detect    = server.Load(files, "detect")
	readHolds = server.Load(files, "read_holds")
	readFloor = server.Load(files, "read_floor")
	copyHold  = server.Load(files, "copy_hold")
	copyFloor = server.Load(files, "copy_floor")
	markFloor = server.Load(files, "mark_floor")
)

// Layout says where a current driver keeps what format 1 has under the same prefix.
type Layout struct {
	Server *server.Server
	Prefix string // as the user gave it
	Own    string // of the current keys that belong to no name

	// Tokens returns the token keys of a name.
	Tokens func(name string) []string

	// Lock returns the key of a lock in pawl's own layout, or "" if both formats share its key. If Lock is nil, they
	// share all locks, and only tokens differ.
	Lock func(kind driver.Kind, name string) string
}

func (l *Layout) markerKey() string { return l.Own + "migrated" }

// tag returns the part of a derived key that puts it into the slot of main.
func tag(main string) string {
	if strings.Contains(main, "{") {
		return main
	}
	return "{" + main + "}"
}

// keyOf returns a key that format 1 derives from main.
func keyOf(prefix, main string) string {
	if strings.Contains(main, "{") {
		prefix += ":"
	}
	return prefix + tag(main)
}

// mainOf is the inverse of keyOf.
func mainOf(prefix, key string) (main string, ok bool) {
	rest := strings.TrimPrefix(key, prefix)
	main, ok = strings.CutPrefix(rest, ":")
	if !ok {
		main = strings.TrimSuffix(strings.TrimPrefix(rest, "{"), "}")
	}
	return main, keyOf(prefix, main) == key
}

// permitSet returns the key with all permits of a semaphore, those of Redisson's clients included.
func permitSet(main string) string {
	if strings.HasPrefix(main, "{") && strings.HasSuffix(main, "}") && strings.Count(main, "{") == 1 {
		return keyOf("pawl_set:", main)
	}
	return tag(main) + ":timeout"
}

// isOldClient reports whether the owner of a hold uses format 1. Redisson's clients, and current ones in their layout,
// write the same holds.
func (l *Layout) isOldClient(ctx context.Context, id string) (bool, error) {
	uuid, _, _ := strings.Cut(id, ":")
	r, err := l.Server.Do(ctx, server.Request{Keys: []string{clientPrefix + uuid}, Args: []string{"EXISTS"}})
	return r.Int() == 1, err
}
