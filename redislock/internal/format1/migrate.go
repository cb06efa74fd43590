package format1

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// writerWeight is the weight of a writer in the current format, and the limit of a read-write lock.
const writerWeight = 1_000_000_000

// Migrate copies the results, minimum holds and token floors of format 1, and reports each. Calls of report do not
// overlap. Every write is atomic and replaces nothing but a lower floor, so a migration can be interrupted and
// repeated.
func (l *Layout) Migrate(ctx context.Context, dryRun bool, report func(migration.Item)) error {
	m := migrator{Layout: l, dryRun: dryRun, report: report}
	if err := m.scanOwnKeys(ctx); err != nil || l.Lock == nil {
		return err
	}
	return m.scanLocks(ctx)
}

type migrator struct {
	*Layout
	dryRun bool

	mu     sync.Mutex
	report func(migration.Item)
	seen   map[string]bool // keys that were reported: a scan may return a key twice
}

// scanOwnKeys migrates the keys that begin with pawl_.
func (m *migrator) scanOwnKeys(ctx context.Context) error {
	migrate := func(key string) ([]migration.Item, error) {
		if name, ok := m.nameOf(tokenPrefix, key); ok {
			return m.floor(ctx, key, name, m.Tokens(name))
		}
		if m.Lock == nil {
			return nil, nil
		}
		if name, ok := m.nameOf(lockPrefix, key); ok {
			return m.holds(ctx, name, "hash", key)
		}
		if name, ok := m.nameOf(permitsPrefix, key); ok {
			return m.holds(ctx, name, "zset", key, m.Prefix+name, permitSet(m.Prefix+name))
		}
		if key == clockKey {
			return m.floor(ctx, key, "", []string{m.Own + "clock"})
		}
		return nil, nil
	}
	return m.Server.Scan(ctx, keyPrefix, "", func(keys []string) error { return m.each(ctx, keys, migrate) })
}

// scanLocks migrates mutexes and read-write locks, whose keys look like any hash of the application.
func (m *migrator) scanLocks(ctx context.Context) error {
	return m.Server.Scan(ctx, m.Prefix, "hash", func(keys []string) error {
		keys = slices.DeleteFunc(keys, func(key string) bool {
			current := strings.HasPrefix(key, m.Own+"{") || strings.HasPrefix(key, "pawl:{")
			return key == m.Prefix || current || strings.HasPrefix(key, lockPrefix)
		})
		return m.each(ctx, m.possibleLocks(ctx, keys), func(key string) ([]migration.Item, error) {
			return m.holds(ctx, strings.TrimPrefix(key, m.Prefix), "hash", key)
		})
	})
}

// maxFieldsRead is the size of the largest hash whose fields possibleLocks transfers.
const maxFieldsRead = 128

// possibleLocks leaves out most hashes in which oldholds.lua would find nothing: those without a TTL, and small ones with
// neither a result nor a hold, whose ID has a hyphen and a colon. That takes three round trips instead of one for each.
func (m *migrator) possibleLocks(ctx context.Context, keys []string) []string {
	keys = m.Server.Select(ctx, keys, "PTTL", func(ttl wire.Reply) bool { return ttl.Int() > 0 })
	large := m.Server.Select(ctx, keys, "HLEN", func(size wire.Reply) bool { return size.Int() > maxFieldsRead })
	small := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return slices.Contains(large, key) })
	return append(large, m.Server.Select(ctx, small, "HKEYS", func(fields wire.Reply) bool {
		for field := range fields.All {
			if name := field.String(); name == "done" || strings.Contains(name, "-") && strings.Contains(name, ":") {
				return true
			}
		}
		return false
	})...)
}

// nameOf returns the name that a derived key belongs to, if it has the driver's prefix.
func (m *migrator) nameOf(prefix, key string) (string, bool) {
	main, derived := mainOf(prefix, key)
	name, ours := strings.CutPrefix(main, m.Prefix)
	return name, derived && ours && name != "" && (!m.Server.Sharded() || server.OneSlot(main))
}

// each calls migrate for several keys at a time, and stops after the first error.
func (m *migrator) each(ctx context.Context, keys []string, migrate func(key string) ([]migration.Item, error)) error {
	var failed atomic.Pointer[error]
	task.Each(keys, wire.MaxInFlight, func(_ int, key string) {
		if failed.Load() != nil {
			return
		}
		items, err := migrate(key)
		m.reportOnce(key, items)
		if err != nil {
			failed.CompareAndSwap(nil, new(fmt.Errorf("key %q: %w", key, err)))
			return
		}
		callctx.ReportProgress(ctx)
	})
	return *cmp.Or(failed.Load(), new(error))
}

func (m *migrator) reportOnce(key string, items []migration.Item) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(items) == 0 || m.seen[key] {
		return
	}
	if m.seen == nil {
		m.seen = map[string]bool{}
	}
	m.seen[key] = true
	for _, item := range items {
		m.report(item)
	}
}

// copy runs a script that writes the current format.
func (m *migrator) copy(ctx context.Context, s *server.Script, keys []string, args ...string) (migration.State, error) {
	r, err := m.Server.Do(ctx, server.Request{Script: s, Keys: keys, Args: append([]string{flag(m.dryRun)}, args...),
		Replicate: !m.dryRun})
	return migration.State(r.String()), err
}

func flag(set bool) string {
	if set {
		return "1"
	}
	return ""
}

// holds migrates the holds in the first of keys, which has the Redis type keyType.
func (m *migrator) holds(ctx context.Context, name, keyType string, keys ...string) (items []migration.Item, _ error) {
	r, err := m.Server.Do(ctx, server.Request{Script: readHolds, Keys: keys})
	if err != nil {
		return nil, err
	}
	if t := r.At(0).String(); t != keyType && t != "none" {
		return []migration.Item{{Name: name, What: migration.Hold, State: migration.Unreadable}}, nil
	}
	for h := range r.At(1).All {
		item, err := m.hold(ctx, name, h, r.At(2).Int())
		if err != nil {
			return items, err
		}
		if item.State != "" {
			items = append(items, item)
		}
	}
	return items, nil
}

// hold migrates a hold as oldholds.lua describes it. An item without a state needs no migration.
func (m *migrator) hold(ctx context.Context, name string, h wire.Reply, limit int64) (migration.Item, error) {
	state, kind, id, weight := h.At(0).String(), driver.KindOf(h.At(1).String()), h.At(2).String(), h.At(4).Int()
	lock := m.Lock(kind, name)
	if lock == "" && state == "kept" && isCronTick(name) { // current ticks are onces, which Redisson's layout lacks
		lock = m.Lock(driver.Once, name)
	}

	switch {
	case lock == "":
		return migration.Item{}, nil
	case state == "held":
		if old, err := m.isOldClient(ctx, id); !old {
			return migration.Item{}, err
		}
		return migration.Item{Name: name, What: migration.Hold, State: migration.Held}, nil
	}

	item, form, field := migration.Item{Name: name, What: migration.MinHold}, "", id+":kept"
	switch kind {
	case driver.Once:
		item.What, form, field = migration.Result, "once", "done"
	case driver.Read:
		form, limit = "read", writerWeight
	case driver.Write:
		form, limit, weight = "read", writerWeight, writerWeight
	case driver.Permits:
		form, limit = "permits", max(limit, weight)
	}

	if m.Server.Sharded() && !server.OneSlot(lock) { // no process can use the name in the current format
		return migration.Item{}, nil
	}
	var err error
	item.State, err = m.copy(ctx, copyHold, []string{lock, lock + ":holds"}, form, field, server.Number(h.At(3).Int()),
		h.At(5).String(), server.Number(weight), server.Number(limit))
	return item, err
}

func isCronTick(name string) bool {
	return strings.HasPrefix(name, "cron:") && strings.Contains(name, "@")
}

var tokenText = regexp.MustCompile(`^([1-9]\d*)(?:[ +]\d*)?$`)

// markerText matches a token of the server's clock, in microseconds.
var markerText = regexp.MustCompile(`^\d{16,19}$`)

// floor copies the last token in key to the keys to, and then marks it. name is "" for the clock key.
func (m *migrator) floor(ctx context.Context, key, name string, to []string) ([]migration.Item, error) {
	r, err := m.Server.Do(ctx, server.Request{Script: readFloor, Keys: []string{key}})
	text, left, now := r.At(0).String(), r.At(1).Int(), r.At(2).Int()
	if err != nil || left == -2 || left == 0 { // it has expired
		return nil, err
	}

	is := func(s migration.State) ([]migration.Item, error) {
		return []migration.Item{{Name: name, What: migration.Floor, State: s}}, nil
	}
	last := tokenText.ReplaceAllString(text, "$1")
	token, err := strconv.ParseInt(last, 10, 64)
	if err != nil || token < 1 || left < 0 {
		return is(migration.Unreadable)
	}

	marked := strings.HasSuffix(text, "+")
	if key == clockKey {
		r, err := m.Server.Do(ctx, server.Request{Keys: []string{m.markerKey()}, Args: []string{"GET"}})
		if err != nil {
			return nil, err
		}
		marked = r.String() == text
		if r.Value != nil && !marked && !markerText.MatchString(r.String()) { // the key is the application's
			return is(migration.Conflict)
		}
	}

	// The current format deletes a floor once the clock has passed it. One that is ahead is checked even if it is
	// marked: the mark may be from a migration with another prefix, or a crash may have undone the copy.
	if marked && token < now {
		return is(migration.Present)
	}

	state := migration.Present
	for _, target := range to {
		switch s, err := m.copy(ctx, copyFloor, []string{target}, last, server.Number(left), flag(key == clockKey)); {
		case err != nil:
			return nil, err
		case s == migration.Conflict:
			return is(s)
		case s == migration.Copied || !marked:
			state = migration.Copied
		}
	}

	if marked || m.dryRun {
		return is(state)
	}
	mark := server.Request{Script: markFloor, Keys: []string{key}, Args: []string{text, last + "+"}}
	if key == clockKey { // the marker must outlive the key
		mark = server.Request{Keys: []string{m.markerKey()}, Args: []string{"SET", text, "PX", server.Number(left + 1)}}
	}
	r, err = m.Server.Do(ctx, mark)
	if err != nil {
		return nil, err
	}
	if key != clockKey && r.Int() != 1 { // an old process has acquired the lock meanwhile
		state = migration.Held
	}
	return is(state)
}
