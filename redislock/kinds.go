package redislock

import (
	"cmp"
	"embed"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/holds"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

//go:embed lua/*.lua
var files embed.FS

var (
	lock      = server.Load(files, "lock").Clocked().Many(1)
	unlock    = server.Load(files, "unlock").Many(2)
	share     = server.Load(files, "share").Clocked()
	unshare   = server.Load(files, "unshare")
	fair      = server.Load(files, "fair").Clocked()
	rw        = server.Load(files, "rw").Clocked()
	unrw      = server.Load(files, "unrw")
	permits   = server.Load(files, "permits").Clocked()
	unpermits = server.Load(files, "unpermits")

	resize      = server.Load(files, "resize")
	resizeJava  = server.Load(files, "resizejava")
	renew       = server.Load(files, "renew")
	raise       = server.Load(files, "raise")
	inspect     = server.Load(files, "inspect")
	inspectJava = server.Load(files, "inspectjava")
)

var invalid, millis, number = server.Invalid, server.Millis, server.Number

// form says what a kind of lock is made of: scripts, keys, and what the scripts want to know besides. Places, releases
// and renewals read it. What all scripts want to know is in layout.Take and layout.End.
type form struct {
	take, end *server.Script
	keys      func(n name, id string) []string // of both

	taking func(r *driver.Request, span int) []string // more arguments of take
	ending func(e holds.Ending) []string              // more arguments of end
	order  string                                     // "~": places keep their order in line
	beat   time.Duration                              // for how long they count as alive at most

	// For renew.lua and raise.lua: what they call such a hold, what its field has behind the ID, and which of the keys
	// they want.
	word    string
	field   string
	renewed []int
	raised  int // besides the lock and its token; 0: none
}

// ending returns the arguments that all scripts which end a hold take behind its ID and its token, and then more.
func ending(e holds.Ending, more ...string) []string {
	flag := map[bool]string{true: "1"}
	return append([]string{number(e.Last), millis(e.Keep), flag[e.Leave], millis(e.Refuse), flag[e.Robbed]}, more...)
}

// everything is the limit of a read-write lock in pawl's own layout: a writer takes all of it.
const everything = 1_000_000_000

// mutex is a form in which one holds the name: its keys are those of lock.lua.
func mutex(kind string, keys func(name, string) []string) *form {
	f := &form{take: lock, end: unlock, keys: keys, word: "hash", renewed: []int{0}}
	f.taking = func(r *driver.Request, span int) []string {
		if span == 1 && kind == "" {
			return nil
		}
		return []string{strconv.Itoa(span), kind, string(r.Value)}
	}
	f.ending = func(e holds.Ending) []string {
		if kind == "" && e.Token != 0 && e.Last == e.Token && e.Keep <= 0 && e.Refuse == 0 && !e.Leave && !e.Robbed {
			return nil
		}
		return ending(e, kind, string(e.Value))
	}
	return f
}

// ordered is f with places that keep their order.
func ordered(f *form) *form {
	f.order = "~"
	return f
}

// shared is a form of share.lua. A limit of 0 is that of the request.
func shared(kind string, weight func(h *driver.Hold) int, limit int) *form {
	return &form{
		take: share, end: unshare,
		keys: func(n name, _ string) []string { return n.keys(n.own + ":holds") },
		taking: func(r *driver.Request, span int) []string {
			return []string{strconv.Itoa(span), kind, strconv.Itoa(weight(&r.Hold)),
				strconv.Itoa(cmp.Or(limit, r.Limit))}
		},
		ending: func(e holds.Ending) []string { return ending(e, strconv.Itoa(weight(&e.Hold))) },
		word:   "share", renewed: []int{0, 4}, raised: 4,
	}
}

func held(h *driver.Hold) int { return max(h.Permits, 1) }

func alone(n name, _ string) []string { return n.keys() }

// ownForms are those of pawl's own layout.
var ownForms = [1 << 8]*form{
	driver.Exclusive: mutex("", alone),
	driver.Fair:      ordered(mutex("", alone)),
	driver.Leader:    ordered(mutex("leader", alone)),
	driver.Once:      mutex("once", alone),
	driver.Read:      shared("read", held, everything),
	driver.Write:     shared("read", func(*driver.Hold) int { return everything }, everything),
	driver.Permits:   shared("permits", held, 0),
}

// javaForms are those of Redisson's layout. Elections and onces are as in pawl's own.
var javaForms = [1 << 8]*form{
	driver.Exclusive: mutex("", java),
	driver.Fair: {
		take: fair, end: unlock, keys: java, word: "hash", renewed: []int{0},
		taking: func(_ *driver.Request, span int) []string { return []string{strconv.Itoa(span)} },
		ending: func(e holds.Ending) []string { return ending(e, "fair", "") },
		beat:   15 * time.Second, // the others do not know a dead one
	},
	driver.Read: {
		take: rw, end: unrw, keys: javaRW, word: "read", renewed: []int{0, 6, 5}, raised: 6,
		taking: func(_ *driver.Request, span int) []string { return []string{strconv.Itoa(span), ""} },
		ending: func(e holds.Ending) []string { return ending(e, "") },
	},
	driver.Write: {
		take: rw, end: unrw, keys: javaRW, word: "hash", renewed: []int{0},
		field:  ":write",
		taking: func(_ *driver.Request, span int) []string { return []string{strconv.Itoa(span), "1"} },
		ending: func(e holds.Ending) []string { return ending(e, "1") },
	},
	driver.Permits: {
		take: permits, end: unpermits, word: "permits", renewed: []int{0, 4, 5, 6}, raised: 4,
		keys: func(n name, _ string) []string {
			return n.keys(n.theirs("", ":timeout"), n.own+":tokens", n.own+":permits")
		},
		taking: func(r *driver.Request, span int) []string {
			return append([]string{strconv.Itoa(span), strconv.Itoa(r.Permits), strconv.Itoa(r.Limit)},
				permitNames(r.ID, r.Permits)...)
		},
		ending: func(e holds.Ending) []string {
			names := permitNames(e.ID, held(&e.Hold))
			args := append(ending(e, strconv.Itoa(len(names))), names...)
			if e.Keep > 0 {
				args = append(args, permitNames(e.ID+":kept", len(names))...)
			}
			return args
		},
	},
}

// java returns the keys of an RLock and an RFairLock.
func java(n name, _ string) []string {
	return n.keys(n.theirs("", ":timeout"), n.theirs("redisson_lock_queue:", ""),
		n.theirs("redisson_lock_timeout:", ""))
}

func javaRW(n name, id string) []string {
	return n.keys(n.theirs("", ":timeout"), n.own+":tokens", n.tag()+":"+id+":rwlock_timeout:1")
}

// javaChannel returns where Redisson's clients publish that the name got free.
func javaChannel(n name, kind driver.Kind, id string) string {
	switch kind {
	case driver.Exclusive:
		return "redisson_lock__channel:" + n.tag()
	case driver.Fair:
		return "redisson_lock__channel:" + n.tag() + ":" + id
	case driver.Read, driver.Write:
		return "redisson_rwlock:" + n.tag()
	}
	return "redisson_sc:" + n.tag()
}

// alive returns for how long a place in line counts as alive. It tries again after a third of it.
func (f *form) alive(ttl time.Duration) time.Duration {
	return min(max(ttl, 3*time.Second), cmp.Or(f.beat, 30*time.Second))
}
