package compat

import (
	"encoding/json"
	"reflect"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
)

// storedData is what outlives a process. write stores it with the first process of a pair, and returns the check, which
// gets a pair with only the second.
var storedData = []struct {
	name  string
	needs []string
	write func(pair) (read func(pair))
}{
	{"tokens", nil, storeTokens},
	{"raise", []string{"raise"}, storeRaisedToken},
	{"min-hold", []string{"min-hold"}, storeMinimumHolds},
	{"ticket", []string{"detach", "portable holds"}, storeTickets},
	{"ticket-of-format-1", []string{"detach", "holds of format 1"}, storeUnportableTicket},
	{"acquire", []string{"detach", "acquire"}, storeTicketOfTheCommand},
	{"once", []string{"once"}, storeResult},
	{"tick", []string{"tick"}, storeTick("tick")},
	{"cron", []string{"cron"}, storeTick("cron")},
	{"history", []string{"cron", "histories"}, storeHistory},
	{"failure", []string{"histories"}, storeFailure},
	{"calls", []string{"histories", "calls"}, storeCalls},
	{"zone", []string{"histories", "calls"}, storeZone},
	{"pause", []string{"histories", "calls"}, storePause},
	{"idempotency", []string{"once", "idempotency"}, storeResponses},
}

func storeTokens(p pair) func(pair) {
	var last response
	for range 3 {
		last = p.first.lock("mutex", p.name)
		p.first.unlock(last)
	}
	return func(p pair) { p.ordered(last, p.second.lock("mutex", p.name)) }
}

func storeRaisedToken(p pair) func(pair) {
	floor := time.Now().Add(day).UnixMicro()
	p.first.do(request{Op: "raise", Name: p.name, Token: floor})
	return func(p pair) { p.ordered(response{Token: floor}, p.second.lock("mutex", p.name)) }
}

func storeMinimumHolds(p pair) func(pair) {
	kinds := p.kinds
	for _, kind := range kinds {
		p.first.unlock(p.first.do(request{Op: "lock", Kind: kind, Name: p.name + kind, Wait: timeout, MinHold: time.Hour}))
	}
	return func(p pair) {
		for _, kind := range kinds {
			p.second.refused(kind, p.name+kind)
		}
	}
}

func storeTickets(p pair) func(pair) {
	held, tickets := map[string]response{}, map[string]string{}
	for _, kind := range p.kinds {
		held[kind] = p.first.lock(kind, p.name+kind)
		tickets[kind] = p.first.do(request{Op: "detach", Lease: held[kind].Lease}).Value
	}
	return func(p pair) {
		for kind, ticket := range tickets {
			p.second.refused(kind, p.name+kind)
			attached := p.second.do(request{Op: "attach", Value: ticket})
			if attached.Token != held[kind].Token {
				p.Errorf("VIOLATION: %s: the attached lease has token %d, want %d", kind, attached.Token, held[kind].Token)
			}
			p.second.unlock(attached)
			p.second.lock(kind, p.name+kind)
		}
	}
}

// storeUnportableTicket checks a hold that pawl migrate reports and does not copy. Its ticket must give no lease.
func storeUnportableTicket(p pair) func(pair) {
	ticket := p.first.do(request{Op: "detach", Lease: p.first.lock("mutex", p.name).Lease}).Value
	return func(p pair) {
		if r := p.second.send(request{Op: "attach", Value: ticket}); r.Status == "ok" {
			p.Error("VIOLATION: the ticket gave a lease for a hold that excludes nobody")
		}
	}
}

// storeTicketOfTheCommand checks the two halves of a pipeline's hold, between which pawl is upgraded.
func storeTicketOfTheCommand(p pair) func(pair) {
	ttl := longTTL.String()
	if p.layout.driver == "redlock" {
		ttl = commandTTL
	}
	old, now := newShell(p.T, p.first.tree, p.layout.url), newShell(p.T, workingTree(p.T), p.layout.url)
	acquired := old.run("acquire", "--ttl", ttl, "-w", timeout.String(), p.name)
	if acquired.code != 0 {
		p.Fatalf("old pawl acquire: %+v", acquired)
	}
	// The ticket is used at once: it needs no migration, and a quorum's TTL is short.
	try := []string{"run", "--ttl", commandTTL, "-n", p.name, "true"}
	before := now.run(try...)
	released := now.run("release", strings.TrimSpace(acquired.stdout))
	return func(p pair) {
		if after := now.run(try...); before.code != 1 || released.code != 0 || after.code != 0 {
			p.Errorf("before the release: %+v; the release: %+v; after it: %+v", before, released, after)
		}
	}
}

func storeResult(p pair) func(pair) {
	const want = "résultat \x00 \"1\""
	p.first.do(request{Op: "once", Name: p.name, Value: want})
	return func(p pair) {
		if got := p.second.do(request{Op: "once", Name: p.name, Value: "second run"}); got.Ran || got.Value != want {
			p.Errorf("VIOLATION: got %q (ran: %v), want the recorded %q", got.Value, got.Ran, want)
		}
	}
}

func storeTick(op string) func(pair) func(pair) {
	return func(p pair) func(pair) {
		q := request{Op: op, Name: p.name, Token: time.Now().Unix() - 1}
		if !p.first.do(q).Ran {
			p.Fatalf("the old process did not run its %s", op)
		}
		return func(p pair) {
			if p.second.do(q).Ran && time.Now().Unix() < q.Token+60 { // In stored format 1, a tick lasts a minute.
				p.Error("VIOLATION: the tick ran again")
			}
		}
	}
}

// job returns the history of a job, as the process reads it.
func (p *peer) job(name string) (job pawl.Job) {
	p.t.Helper()
	must(p.t, json.Unmarshal([]byte(p.do(request{Op: "job", Name: name}).Value), &job))
	return job
}

func storeHistory(p pair) func(pair) {
	tick, job := time.Now().Unix()-2, "cron:"+p.name
	p.first.do(request{Op: "cron", Name: p.name, Token: tick})
	want := p.first.job(job)
	if want.LastSuccess == nil || want.LastSuccess.Tick.Unix() != tick {
		p.Fatalf("after a run at %d, the last success is %+v", tick, want.LastSuccess)
	}
	return func(p pair) {
		got := p.second.job(job)
		if !reflect.DeepEqual(got.Last, want.Last) || !reflect.DeepEqual(got.LastSuccess, want.LastSuccess) || !got.Next.Equal(want.Next) {
			p.Errorf("VIOLATION: the history has %+v until %v, want %+v until %v", got.Last, got.Next, want.Last, want.Next)
		}

		p.second.do(request{Op: "cron", Name: p.name, Token: tick + 1})
		if got := p.second.job(job).LastSuccess; got == nil || got.Tick.Unix() != tick+1 {
			p.Errorf("after a run at %d, the last success is %+v", tick+1, got)
		}
	}
}

// storeFailure checks that a failed tick is shown, and is run by a node again only when an operator asks for that.
func storeFailure(p pair) func(pair) {
	node := request{Op: "node", Name: p.name, Wait: 2 * moment}
	if !p.first.do(node).Ran {
		p.Fatal("the old process did not run the tick")
	}
	return func(p pair) {
		if last := p.second.job(p.name).Last; last == nil || last.Error != "no paper" {
			p.Errorf("VIOLATION: the last run is %+v, want the failure", last)
		}
		if p.second.do(node).Ran {
			p.Error("VIOLATION: the tick ran again")
		}

		p.second.do(request{Op: "rerun", Name: p.name, Token: 1})
		if r := p.second.do(request{Op: "run-tick", Name: p.name}); !r.Ran {
			p.Errorf("the rerun was refused as %q", r.Value)
		}
	}
}

// storeCalls checks that a finished tick stays finished, and that an interrupted one is taken over.
func storeCalls(p pair) func(pair) {
	today := time.Now().Truncate(day)
	interrupted := dailyTick(today, 1)
	interrupted.Kind = "interrupt"
	p.wantCall(p.first, dailyTick(today, 2), "ran", "the first tick")
	p.wantCall(p.first, interrupted, "ran", "the second tick")
	return func(p pair) {
		p.wantCall(p.second, dailyTick(today, 2), "succeeded", "a tick that has succeeded")
		p.wantCall(p.second, dailyTick(today, 1), "ran", "the takeover of an interrupted run")
		p.wantCall(p.second, dailyTick(today, 1), "succeeded", "a tick that was taken over")
	}
}

func storeZone(p pair) func(pair) {
	today := time.Now().Truncate(day)
	p.wantCall(p.first, localTick(today, 9, 1), "ran", "the first tick")
	return func(p pair) {
		p.wantCall(p.second, localTick(today, 2, 1), otherZone, "a tick of another zone")
		p.wantCall(p.second, localTick(today, 9, 1), "succeeded", "a tick that has succeeded")
		p.wantCall(p.second, localTick(today, 9, 0), "ran", "the next tick")
	}
}

func storePause(p pair) func(pair) {
	today := time.Now().Truncate(day)
	p.wantCall(p.first, dailyTick(today, 1), "ran", "the first tick")
	p.first.do(request{Op: "pause", Name: p.name})
	return func(p pair) {
		p.wantCall(p.second, dailyTick(today, 0), "paused", "a tick of a paused job")
		p.second.do(request{Op: "resume", Name: p.name})
		if got := p.second.job(p.name); got.Pause != nil {
			p.Errorf("after the resumption, the job has the pause %+v", got.Pause)
		}
	}
}

func storeResponses(p pair) func(pair) {
	order := request{Op: "post", Name: p.name, Kind: "one phone", Value: "first"}
	upload := request{Op: "post", Name: p.name + "-upload", Kind: "--A\r\n\r\ninvoice\r\n--A--\r\n", Value: "silent"}
	p.first.do(order)
	p.first.do(upload)
	return func(p pair) {
		other := order
		other.Kind = "two phones"
		for want, retry := range map[string]request{"201 /orders/first first": order, "200 /orders/silent ": upload, "422 ": other} {
			if got := p.second.do(retry); got.Ran || !strings.HasPrefix(got.Value, want) {
				p.Errorf("VIOLATION: the retry got %q (ran: %v), want %q", got.Value, got.Ran, want)
			}
		}
	}
}
