package plain

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/redislock/internal/holds"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// What a key holds is new for each hold, of fixed length, so that it is never the beginning of another one, and made of
// letters and digits: "p", the client's UUID and the number of the hold, both in hex. So the key shows whose
// it is. Other clients take it for the random text that they use themselves.
const (
	valueOurs = "p"
	valueKept = "k" // nobody's: the name stays taken for a while
	valueHash = "h" // of an ID that is no UUID and number

	// valueForeign and the SHA-1 of its value is the ID that a hold of another client is shown with. The value itself
	// may be anything, as any string key looks like a lock, so it is in no error and no list.
	valueForeign = "sha1:"
)

// value returns what the key of a hold holds, or valueForeign and the hash of it.
func value(id string) string {
	if strings.HasPrefix(id, valueForeign) {
		return id
	}
	uuid, number, _ := strings.Cut(id, ":")
	n, err := strconv.ParseUint(number, 10, 64)
	v := fmt.Sprintf("%s%s%016x", valueOurs, strings.ReplaceAll(uuid, "-", ""), n)
	if err == nil && owner(v) == id {
		return v
	}
	sum := sha256.Sum256([]byte(id))
	return valueHash + hex.EncodeToString(sum[:24])
}

// kept returns what the key holds when the hold has ended and the name stays taken.
func kept(id string) string {
	sum := sha256.Sum256([]byte(id))
	return valueKept + hex.EncodeToString(sum[:24])
}

// keptValue matches the results of kept.
var keptValue = regexp.MustCompile(`^` + valueKept + `[0-9a-f]{48}$`)

// owner returns the ID of the hold whose key holds that value.
func owner(value string) string {
	if rest, ok := strings.CutPrefix(value, valueOurs); ok && len(rest) == 48 {
		n, err := strconv.ParseUint(rest[32:], 16, 64)
		id := fmt.Sprintf("%s-%s-%s-%s-%s:%d", rest[:8], rest[8:12], rest[12:16], rest[16:20], rest[20:32], n)
		if _, err2 := hex.DecodeString(rest); err == nil && err2 == nil && strings.ToLower(rest) == rest {
			return id
		}
	}
	sum := sha1.Sum([]byte(value))
	return valueForeign + hex.EncodeToString(sum[:])
}

// Inspect shows who holds a name. A hold of another client has the ID "sha1:…", the hash of what the key holds; Release
// of it ends it. Waiters are not known.
func (d *Driver) Inspect(ctx context.Context, name string) (driver.Record, error) {
	out := driver.Record{Name: name, Waiters: -1}
	h := driver.Hold{Kind: driver.Exclusive, Name: name, Permits: 1}
	if err := d.layout.Check(h); err != nil {
		return out, err
	}
	keys := slices.Delete(d.layout.keys(&h), 1, 2)
	msg, err := d.server.Do(ctx, server.Request{Script: inspect, Keys: keys})
	d.server.ReportHoldBack(ctx, keys[0])
	if err != nil || msg.Value == nil {
		return out, err
	}
	h.ID = owner(msg.At(0).String())
	held := driver.HeldBy{Hold: h, Remaining: holds.Remaining(msg.At(1).Int())}
	if !strings.HasPrefix(held.ID, valueForeign) {
		held.Token = msg.At(2).Int()
	}
	if keptValue.MatchString(msg.At(0).String()) { // Its ID is like that of any other string.
		held.Who.Label = "a minimum hold"
	}
	held.Foreign = strings.HasPrefix(held.ID, valueForeign) && held.Who.Label == ""
	if strings.HasPrefix(held.ID, valueForeign) && held.Remaining < 0 { // as in release.lua
		held.Refusal = invalid("%s", server.NeverExpires)
	}
	out.Holds = append(out.Holds, held)
	return out, nil
}

// List scans the whole database. It yields every string key that begins with the prefix, since each of them is a lock
// to this layout: give locks a Prefix of their own.
func (d *Driver) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	namesOf := func(keys []string) (names []string) {
		for _, key := range keys {
			name := strings.TrimPrefix(key, d.layout.prefix)
			if d.layout.Check(driver.Hold{Kind: driver.Exclusive, Name: name}) == nil {
				names = append(names, name)
			}
		}
		return names
	}
	return driverkit.List(ctx, func() ([]string, error) { return d.server.ScanNames(ctx, namesOf, d.layout.prefix+prefix) },
		func(name string) (driver.Record, error) { return d.Inspect(ctx, name) })
}
