package compat

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// features is what a release supports in a layout. The working tree must support the same.
type features map[string]bool

func (f features) all(needs []string) bool {
	return !slices.ContainsFunc(needs, func(feature string) bool { return !f[feature] })
}

// kinds returns the kinds of lock that exclude their own kind.
func (f features) kinds() []string {
	return slices.DeleteFunc([]string{"mutex", "fair", "write", "semaphore"}, func(kind string) bool { return !f[kind] })
}

func (l layout) features(t *testing.T, r *release) features {
	old := l.connect(t, r.tree(t), longTTL)
	f := probe(old)
	f["command"] = l.url != ""
	f["acquire"] = l.url != "" && newShell(t, old.tree, l.url).has("acquire")
	f["records"] = l.driver == "kubernetes" || l.driver == "s3"
	f["calls"] = slices.Contains(r.peerAPI, "api_924b26fb.go")
	if slices.Contains(r.peerAPI, "api_e5246f07.go") {
		f["idempotency"] = true
		f["histories"] = old.send(request{Op: "job", Name: newName()}).Status != "unsupported"
	}

	// In pawl's own layout on Redis, the holds of stored format 1 have other keys.
	ownLayout := slices.Contains([]string{"redis", "go-redis", "redis-prefix", "redlock"}, l.driver) &&
		!strings.Contains(l.address, "layout=redisson")
	f["holds of format 1"] = r == format1 && ownLayout
	f["portable holds"] = !f["holds of format 1"]
	return f
}

// probe tries the features of the library.
func probe(old *peer) features {
	supported := features{}
	try := func(feature string, q request) {
		r := old.send(q)
		if r.Status != "ok" && r.Status != "unsupported" {
			old.t.Fatalf("the release fails at %s: %s", feature, r.Error)
		}
		supported[feature] = r.Status == "ok"
	}
	for _, kind := range []string{"mutex", "fair", "write", "semaphore", "leader"} {
		try(kind, request{Op: "lock", Kind: kind, Name: newName(), Wait: timeout})
	}
	for _, op := range []string{"once", "tick", "cron", "raise"} {
		try(op, request{Op: op, Name: newName(), Token: time.Now().Unix() - 1})
	}
	name := newName()
	old.lock("mutex", name)
	try("force-release", request{Op: "force-release", Name: name})
	try("detach", request{Op: "detach", Lease: old.lock("mutex", newName()).Lease})
	try("min-hold", request{Op: "lock", Kind: "mutex", Name: newName(), Wait: timeout, MinHold: longTTL})
	return supported
}
