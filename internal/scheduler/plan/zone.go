package plan

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// This file compares and names the time zones of nodes.

// ErrOtherZone is the error of a node whose zone gives other ticks than the one that is recorded for its job.
var ErrOtherZone = errors.New("the plan uses each node's time zone, and another node has a different one")

// Zone identifies a time zone by its offsets from UTC in January and July, in seconds.
type Zone [2]int

// reference returns the instant at which Zone[i] is the offset. It is fixed, so that all nodes compare the same.
func reference(i int) time.Time {
	return time.Date(2025, time.Month(1+6*i), 15, 0, 0, 0, 0, time.UTC)
}

// ZoneOf returns the Zone of loc.
func ZoneOf(loc *time.Location) (z Zone) {
	for i := range z {
		_, z[i] = reference(i).In(loc).Zone()
	}
	return z
}

// SameIn reports whether p has the same tick after t for nodes in the zones a and b.
func SameIn(p Plan, t time.Time, a, b Zone) bool {
	for i := range a {
		if !p.Next(t.In(time.FixedZone("", a[i]))).Equal(p.Next(t.In(time.FixedZone("", b[i])))) {
			return false
		}
	}
	return true
}

// FollowsZone reports whether the ticks of p depend on the time zone of Next's argument, which is the node's zone.
func FollowsZone(p Plan, t time.Time) bool {
	return !SameIn(p, t, Zone{}, Zone{-5 * 3600, 5*3600 + 45*60})
}

// String returns the offsets, as in "UTC+01:00 (UTC+02:00 in July)".
func (z Zone) String() string {
	offset := func(i int) string {
		return strings.TrimSuffix(reference(i).In(time.FixedZone("", z[i])).Format("UTCZ07:00"), "Z")
	}
	if z[0] == z[1] {
		return offset(0)
	}
	return fmt.Sprintf("%s (%s in July)", offset(0), offset(1))
}

// ZoneName returns a name such as Europe/Berlin, or the offsets of a zone that has none.
func ZoneName(loc *time.Location) string {
	name := loc.String()
	if name != "" && name != "Local" {
		return name
	}
	// A container may have the host's file mounted behind its own link, so the offsets must confirm the name.
	if linked := linkedZone(); linked != nil && name == "Local" && ZoneOf(linked) == ZoneOf(loc) {
		return linked.String()
	}
	return ZoneOf(loc).String()
}

// linkedZone returns the zone that /etc/localtime is a link to, or nil. Package time calls that zone "Local".
var linkedZone = sync.OnceValue(func() *time.Location {
	path, _ := os.Readlink("/etc/localtime")
	_, name, found := strings.Cut(path, "zoneinfo/")
	if !found {
		return nil
	}
	loc, _ := time.LoadLocation(name)
	return loc
})

// EncodeZone returns the record of a job's zone: a JSON array of the two offsets and the name. A stored record may
// have only the offsets.
func EncodeZone(loc *time.Location) []byte {
	z := ZoneOf(loc)
	value, _ := json.Marshal([]any{z[0], z[1], ZoneName(loc)})
	return value
}

// DecodeZone returns the zone and the name in a record. ok is false if the record is damaged.
func DecodeZone(value []byte) (z Zone, name string, ok bool) {
	if json.Unmarshal(value, &z) != nil {
		return Zone{}, "an unknown zone", false
	}
	fields := [3]any{}
	json.Unmarshal(value, &fields) // It is an array.
	name, _ = fields[2].(string)
	if name == "" {
		name = z.String()
	}
	return z, name, true
}
