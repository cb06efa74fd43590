package compat

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// holderIsVisible checks that the other version reads about a holder what its own version reads.
func holderIsVisible(p pair) {
	reader := p.layout.connect(p.T, p.first.tree, longTTL)
	for _, kind := range p.kinds {
		name := newName()
		p.first.lock(kind, name)
		want := reader.do(request{Op: "inspect", Name: name}).Info
		got := p.second.do(request{Op: "inspect", Name: name}).Info
		if len(want.Holders) == 0 || len(got.Holders) != len(want.Holders) || got.Kind != want.Kind || got.Limit != want.Limit {
			p.Fatalf("%s: the %s process reads %+v, want %+v", kind, p.second.label, got, want)
		}
		g, w := got.Holders[0], want.Holders[0]
		if p.layout.driver == "redlock" && (g.Token == 0 || w.Token == 0) {
			g.Token = w.Token // Whether a token is shown depends on which members respond in time.
		}
		if g.ID != w.ID || g.Token != w.Token || g.Permits != w.Permits ||
			g.Label != w.Label || g.Host != w.Host || g.PID != w.PID || g.Note != w.Note {
			p.Errorf("%s: the %s process reads the holder %#v, want %#v", kind, p.second.label, g, w)
		}
	}
}

func leaderIsVisible(p pair) {
	held := p.first.lock("leader", p.name)
	if got := p.second.do(request{Op: "leader", Name: p.name}); got.Value != p.first.label || got.Token != held.Token {
		p.Errorf("the leader is %q in term %d, want %q in term %d", got.Value, got.Token, p.first.label, held.Token)
	}
}

func forceRelease(p pair) {
	before := p.first.lock("mutex", p.name)
	p.second.do(request{Op: "force-release", Name: p.name})
	after := p.second.lock("mutex", p.name)
	p.ordered(before, after)
	p.first.send(request{Op: "unlock", Lease: before.Lease}) // too late: it must not release the new hold
	p.first.refused("mutex", p.name)
}

func raisedToken(p pair) {
	floor := time.Now().Add(24 * time.Hour).UnixMicro()
	p.first.do(request{Op: "raise", Name: p.name, Token: floor})
	raised := p.second.lock("mutex", p.name)
	p.ordered(response{Token: floor}, raised)
	p.second.unlock(raised)
	if next := p.first.lock("mutex", p.name); next.Token <= raised.Token {
		p.Errorf("VIOLATION: token %d of the %s process follows token %d", next.Token, p.first.label, raised.Token)
	}
}

func minimumHold(p pair) {
	p.first.unlock(p.first.do(request{Op: "lock", Kind: "mutex", Name: p.name, Wait: timeout, MinHold: longTTL}))
	if p.layout.driver == "zookeeper" && p.second.tree == p.old {
		return // It gets ErrMismatch: see TestLongMinimumHoldOnZooKeeper.
	}
	p.second.refused("mutex", p.name)
}

func ticket(p pair) {
	for _, kind := range p.kinds {
		name := newName()
		held := p.first.lock(kind, name)
		text := p.first.do(request{Op: "detach", Lease: held.Lease}).Value
		attached := p.second.do(request{Op: "attach", Value: text})
		if attached.Token != held.Token {
			p.Errorf("VIOLATION: %s: the attached lease has token %d, want %d", kind, attached.Token, held.Token)
		}
		p.first.refused(kind, name)
		p.second.unlock(attached)
		p.first.lock(kind, name)
	}
}

// onceResult checks that the second version waits for a run of the first, and returns its result then and later.
func onceResult(p pair) {
	const want = "résultat \x00 \"1\""
	running := filepath.Join(p.TempDir(), "running")
	p.first.start(request{Op: "once", Name: p.name, Kind: running, Value: want})
	testkit.Eventually(p, "the function runs", func() bool { _, err := os.Stat(running); return err == nil })
	again := request{Op: "once", Name: p.name, Value: "second run"}
	p.second.start(again)
	p.second.pending("the other version runs the function")
	must(p.T, os.Remove(running))
	p.first.result()
	for _, got := range []response{p.second.result(), p.second.do(again)} {
		if got.Ran || got.Value != want {
			p.Errorf("VIOLATION: the %s process got %q (ran: %v), want the recorded %q", p.second.label, got.Value, got.Ran, want)
		}
	}
}

// tickIsDone checks that a tick which one version has run is not run by the other.
func tickIsDone(op string) func(pair) {
	return func(p pair) {
		q := request{Op: op, Name: p.name, Token: time.Now().Unix() - 1}
		if !p.first.do(q).Ran {
			p.Fatalf("the %s process did not run the tick", p.first.label)
		}
		if p.second.do(q).Ran {
			p.Errorf("VIOLATION: the %s process ran the tick again", p.second.label)
		}
	}
}

// historyIsShared checks that one version reads the history of a job that the other has written, and continues it.
func historyIsShared(p pair) {
	for i, writer := range []*peer{p.first, p.second} {
		tick := time.Now().Unix() - 2 + int64(i)
		if !writer.do(request{Op: "cron", Name: p.name, Token: tick}).Ran {
			p.Fatalf("the %s process did not run its tick", writer.label)
		}
		a, b := p.first.job("cron:"+p.name), p.second.job("cron:"+p.name)
		if a.LastSuccess == nil || a.LastSuccess.Tick.Unix() != tick {
			p.Fatalf("after a run of the %s process at %d, the last success is %+v", writer.label, tick, a.LastSuccess)
		}
		if !reflect.DeepEqual(a.Last, b.Last) || !reflect.DeepEqual(a.LastSuccess, b.LastSuccess) || !a.Next.Equal(b.Next) {
			p.Errorf("VIOLATION: the versions read different histories: %+v until %v, and %+v until %v", a.Last, a.Next, b.Last, b.Next)
		}
	}
}

// uploadIsReplayed checks the record of a multipart request to a silent handler.
func uploadIsReplayed(p pair) {
	const want = "200 /orders/silent "
	upload := request{Op: "post", Name: p.name, Kind: "--A\r\n\r\ninvoice\r\n--A--\r\n", Value: "silent"}
	p.first.do(upload)
	if got := p.second.do(upload); got.Ran || got.Value != want {
		p.Errorf("VIOLATION: the retry got %q (ran: %v), want %q", got.Value, got.Ran, want)
	}
}

// redirectedRequestRunsOnce sends the request that follows a redirect to both versions.
func redirectedRequestRunsOnce(p pair) {
	p.first.do(request{Op: "post", Name: p.name, Kind: "before", Value: "redirect"})
	next := request{Op: "post", Name: p.name, Kind: "after", Value: "order"}
	first := p.first.do(next)
	second := p.second.do(next)
	switch {
	case first.Ran && second.Ran:
		p.Errorf("VIOLATION: both versions ran the request")
	case !first.Ran && !second.Ran:
		p.Errorf("neither version ran the request: %q, %q", first.Value, second.Value)
	}
}

// responseIsReplayed checks that one version replays the response that the other has recorded for an idempotency key,
// and only to the same request.
func responseIsReplayed(p pair) {
	const want = "201 /orders/first first"
	if got := p.first.do(request{Op: "post", Name: p.name, Kind: "one phone", Value: "first"}); got.Value != want {
		p.Fatalf("the first response is %q, want %q", got.Value, want)
	}
	if got := p.second.do(request{Op: "post", Name: p.name, Kind: "one phone", Value: "second"}); got.Ran || got.Value != want {
		p.Errorf("VIOLATION: the retry got %q (ran: %v), want %q", got.Value, got.Ran, want)
	}
	if got := p.second.do(request{Op: "post", Name: p.name, Kind: "two phones"}); got.Ran || !strings.HasPrefix(got.Value, "422 ") {
		p.Errorf("VIOLATION: another request with the key got %q (ran: %v), want 422", got.Value, got.Ran)
	}
}

// recordedFailureIsNotRepeated checks that neither version runs a request again whose failure one of them has recorded.
func recordedFailureIsNotRepeated(p pair) {
	failing := request{Op: "post", Name: p.name, Kind: "one phone", Value: "fail"}
	p.first.do(failing)
	p.second.do(failing)
	for _, replica := range []*peer{p.first, p.second} {
		if got := replica.do(failing); got.Ran || !strings.HasPrefix(got.Value, "50") {
			p.Errorf("VIOLATION: the retry got %q (ran: %v), want a failure", got.Value, got.Ran)
		}
	}
}
