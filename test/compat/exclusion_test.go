package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// excludes checks that a hold of one kind keeps the other version from acquiring another, that its release reaches the
// waiter, and that the token grows.
func excludes(held, wanted string) func(pair) {
	return func(p pair) {
		before := p.first.lock(held, p.name)
		if wanted != "leader" { // a campaign always waits
			p.second.refused(wanted, p.name)
		}
		p.second.start(request{Op: "lock", Kind: wanted, Name: p.name, Wait: timeout})
		p.second.pending("the other version holds the lock")
		p.first.unlock(before)
		after := p.second.result()
		if held != "semaphore" { // its tokens order nothing
			p.ordered(before, after)
		}
		p.second.unlock(after)
	}
}

// spellingsAgree checks names that Kubernetes and S3 store as they are, and names that they must escape or shorten.
func spellingsAgree(p pair) {
	name := strings.ToLower(p.name)
	for _, name := range []string{name, name + "/a b:é%", "_" + name + "/../.", name + strings.Repeat("x", 300)} {
		p.first.lock("mutex", name)
		p.second.refused("mutex", name)
	}
}

// ordered checks the tokens of two consecutive holds. A layout without tokens has none in either version.
func (p pair) ordered(before, after response) {
	p.Helper()
	if (before.Token == 0) != (after.Token == 0) || before.Token != 0 && after.Token <= before.Token {
		p.Errorf("VIOLATION: token %d of the %s process follows token %d", after.Token, p.second.label, before.Token)
	}
}

func readersShare(p pair) {
	a, b := p.first.lock("read", p.name), p.second.lock("read", p.name)
	p.second.unlock(b)
	p.second.refused("write", p.name)
	p.first.unlock(a)
	p.second.lock("write", p.name)
}

// permitsAddUp uses a semaphore with three permits.
func permitsAddUp(p pair) {
	two := request{Op: "lock", Kind: "semaphore", Name: p.name, Permits: 2, Wait: timeout}
	held := p.first.do(two)
	p.second.lock("permit", p.name)
	p.second.refused("permit", p.name)
	p.first.refused("permit", p.name)
	p.first.unlock(held)
	p.second.do(two)
	p.first.refused("permit", p.name)
}

// queueIsShared checks that a waiter of the first version does not overtake an earlier one of the second.
func queueIsShared(p pair) {
	late := p.layout.connect(p.T, p.first.tree, longTTL)
	held := p.first.lock("fair", p.name)
	for n, waiter := range []*peer{p.second, late} {
		waiter.start(request{Op: "lock", Kind: "fair", Name: p.name, Wait: timeout})
		testkit.Eventually(p, "the waiter is in the queue", func() bool {
			waiter.pending("the lock is held")
			return p.first.do(request{Op: "inspect", Name: p.name}).Info.Waiters == n+1
		})
	}
	p.first.unlock(held)
	next := p.second.result()
	late.pending("it is behind a waiter of the other version")
	p.second.unlock(next)
	late.result()
}

// longQueueIsShared checks the order of waiters of both versions in a queue so long that SQL backends edit it in place.
func longQueueIsShared(p pair) {
	held := p.first.lock("fair", p.name)
	var waiters []*peer
	for n := range 6 {
		waiter := p.layout.connect(p.T, []*tree{p.second.tree, p.first.tree}[n%2], longTTL)
		waiter.start(request{Op: "lock", Kind: "fair", Name: p.name, Wait: timeout})
		testkit.Eventually(p, "the waiter is in the queue", func() bool {
			return p.first.do(request{Op: "inspect", Name: p.name}).Info.Waiters == n+1
		})
		waiters = append(waiters, waiter)
	}
	waiters[len(waiters)-1].pending("the lock is held")
	p.first.unlock(held)
	for _, waiter := range waiters {
		next := waiter.result()
		p.ordered(held, next)
		waiter.unlock(next)
		held = next
	}
}

// otherKindsAreRefused checks a name that is used as two kinds of lock: wherever two processes of the release exclude
// each other, an old and a new one do.
func otherKindsAreRefused(p pair) {
	oldHolder, oldContender := p.layout.connect(p.T, p.old, longTTL), p.layout.connect(p.T, p.old, longTTL)
	granted := func(holder, contender *peer, held, wanted string) bool {
		name := newName()
		holder.lock(held, name)
		return contender.send(request{Op: "lock", Kind: wanted, Name: name}).Status == "ok"
	}
	for _, held := range p.kinds {
		for _, wanted := range p.kinds {
			if held != wanted && granted(p.first, p.second, held, wanted) && !granted(oldHolder, oldContender, held, wanted) {
				p.Errorf("VIOLATION: the %s process acquired as %s a name that is held as %s", p.second.label, wanted, held)
			}
		}
	}
}

// contended has several goroutines of each process compete, and checks the history that they write under the lock.
func contended(kind string) func(pair) {
	return func(p pair) {
		file := filepath.Join(p.TempDir(), "history")
		q := request{Op: "contend", Kind: kind, Name: p.name, Value: file, Wait: timeout}
		p.first.start(q)
		if r := p.second.send(q); r.Status != "ok" {
			history, _ := os.ReadFile(file)
			p.Fatalf("%s process: %s\nthe other process: %+v\nthe lock: %+v\nhistory:\n%s", p.second.label, r.Error,
				p.first.send(request{Op: "result", Wait: moment}), p.second.send(request{Op: "inspect", Name: p.name}), history)
		}
		p.first.result()
		p.checkContention(file)
	}
}

// contendedNames lets both processes acquire several new names at once, so that their drivers merge requests.
func contendedNames(p pair) {
	file := filepath.Join(p.TempDir(), "history")
	q := request{Op: "contend-names", Kind: "mutex", Name: p.name, Value: file, Permits: 5, Wait: timeout}
	p.first.start(q)
	p.second.do(q)
	p.first.result()
	for i := range q.Permits {
		p.checkContention(fmt.Sprint(file, i))
	}
}

// checkContention checks the history that both processes have written for one name.
func (p pair) checkContention(file string) {
	history, err := os.ReadFile(file)
	must(p.T, err)
	if n := strings.Count(string(history), "enter"); n != 30 {
		p.Fatalf("the history has %d acquisitions, want 30", n)
	}
	if err := checkHistory(string(history)); err != nil {
		p.Errorf("VIOLATION: %v in\n%s", err, history)
	}
}

func checkHistory(history string) error {
	var shared, exclusive int
	var lastToken int64 // of an exclusive hold
	for line := range strings.Lines(history) {
		var event, kind string
		var token int64
		if _, err := fmt.Sscan(line, &event, &kind, &token); err != nil {
			return err
		}
		holders := &exclusive
		if kind == "read" || kind == "permit" {
			holders = &shared
		}
		if event == "exit" {
			*holders--
			continue
		}
		*holders++
		if exclusive > 1 || exclusive == 1 && shared > 0 || shared > 3 {
			return fmt.Errorf("%d exclusive and %d shared holders", exclusive, shared)
		}
		if holders == &exclusive {
			if lastToken != 0 && token <= lastToken {
				return fmt.Errorf("token %d follows token %d", token, lastToken)
			}
			lastToken = token
		}
	}
	return nil
}

// crashedHolder checks that a renewed hold still excludes the other version, and expires for it when its process dies.
func crashedHolder(p pair) {
	const ttl = 2 * time.Second // the least that etcd grants
	holder := p.layout.connect(p.T, p.first.tree, ttl)
	before := holder.lock("mutex", p.name)
	time.Sleep(ttl / 2)
	p.second.start(request{Op: "lock", Kind: "mutex", Name: p.name, Wait: timeout})
	after := p.second.send(request{Op: "result", Wait: moment})
	// On a busy machine the lease may really have expired.
	if after.Status == "ok" && holder.send(request{Op: "check", Lease: before.Lease}).Status == "ok" {
		p.Fatalf("VIOLATION: the %s process acquired a lock that the other version renews", p.second.label)
	}
	holder.kill()
	if after.Status == "pending" {
		after = p.second.result()
	} else if after.Status != "ok" {
		p.Fatal(after.Error)
	}
	p.ordered(before, after)
}
