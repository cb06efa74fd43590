package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// This file measures the commonest call: a lock that nobody holds. free_clients.go has the clients, and their table.

// freeSettings size the measurement.
type freeSettings struct {
	turn        time.Duration // of one client in one round
	connections int           // of pawl's pool on SQL, and of the table's
}

// The connections are the most that pawl uses, and its default on these servers.
var defaultFreeSettings = freeSettings{turn: 500 * time.Millisecond, connections: 20}

const (
	freeWarmup  = 150 * time.Millisecond // of each turn
	freeTimeout = time.Minute            // for a turn to end, after its time
)

// The links between a client and its backend.
const (
	loopback = "loopback"
	relayed  = "relay" // adds nearDelay
)

// The kinds of names.
const (
	namesNew    = "new"    // one for each call
	namesOwn    = "own"    // one for each caller
	namesReused = "reused" // reusedCount names in turn, which earlier clients have used too
	namesMixed  = "mixed"  // new and reused ones alternate

	reusedCount = 1000
)

var (
	freeNames   = []string{namesNew, namesOwn, namesReused, namesMixed}
	freeLinks   = []string{loopback, relayed}
	freeCallers = []int{1, 16, 256}
)

// A freeCase is one comparison of clients.
type freeCase struct {
	names, link string
	callers     int
}

// freeCases returns the cases that the words of -case select. A word names a kind of names, a link or a number of
// callers. The default is new names, with all links and numbers.
func freeCases(words []string) ([]freeCase, error) {
	known := slices.Concat(freeNames, freeLinks)
	for _, callers := range freeCallers {
		known = append(known, strconv.Itoa(callers))
	}
	for _, word := range words {
		if !slices.Contains(known, word) {
			return nil, fmt.Errorf("no case %q; the cases of -free are %s", word, strings.Join(known, ", "))
		}
	}

	var cases []freeCase
	for _, names := range namedIn(words, freeNames, freeNames[:1]) {
		for _, link := range namedIn(words, freeLinks, freeLinks) {
			for _, callers := range namedIn(words, freeCallers, freeCallers) {
				cases = append(cases, freeCase{names, link, callers})
			}
		}
	}
	return cases, nil
}

// namedIn returns the values that words name, or byDefault if there are none.
func namedIn[T any](words []string, values, byDefault []T) []T {
	named := slices.DeleteFunc(slices.Clone(values), func(v T) bool { return !slices.Contains(words, fmt.Sprint(v)) })
	if len(named) == 0 {
		return byDefault
	}
	return named
}

// A freeGroup has the results of one backend.
type freeGroup struct {
	backend *backend
	clients []string
	rates   map[freeCase]map[string][]float64 // calls a second by client, one for each round
}

// measureFree measures one backend at a time, and one client at a time.
func (r *report) measureFree(ctx context.Context, o *options, plan *bench.Plan) error {
	cases, err := freeCases(list(o.cases))
	if err != nil {
		return err
	}
	r.freeSettings = o.freeSettings

	for _, kind := range o.kinds("all") {
		clients := slices.DeleteFunc(slices.Clone(freeClients[kind]), func(c string) bool { return !selected(c, list(o.clients)) })
		if len(clients) == 0 {
			continue
		}
		g, err := r.freeSettings.measureGroup(ctx, kind, clients, cases, r.rounds, plan.Progress)
		if err != nil {
			return fmt.Errorf("a free lock on %s: %w", kind, err)
		}
		r.free = append(r.free, g)
	}
	return nil
}

func (set freeSettings) measureGroup(ctx context.Context, kind string, clients []string, cases []freeCase, rounds int,
	say func(string)) (*freeGroup, error) {
	s := &testkit.Standalone{}
	defer s.Close()
	links, err := launchLinks(s, kind, say)
	if err != nil {
		return nil, err
	}
	links[loopback].awaitReady(ctx, say)

	opener := func(client, link string) freeOpener {
		return func(ctx context.Context, callers int) (*freeClient, error) {
			return openFree(ctx, links[link], client, callers, set.connections)
		}
	}
	// A turn that does not count creates the tables, warms up the server, and uses the reused names.
	for _, client := range clients {
		open := opener(client, loopback)
		err := checkExclusion(ctx, open)
		if err == nil {
			_, err = freeCase{names: namesReused, callers: slices.Max(freeCallers)}.measure(ctx, open, set.turn)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", client, err)
		}
	}

	g := &freeGroup{links[loopback], clients, map[freeCase]map[string][]float64{}}
	for _, c := range cases {
		say(fmt.Sprintf("a free lock: names %s, link %s, callers %d", c.names, c.link, c.callers))
		g.rates[c], err = takeTurns(clients, rounds, func(client string) (float64, error) {
			return c.measure(ctx, opener(client, c.link), set.turn)
		})
		if err != nil {
			return nil, fmt.Errorf("%+v: %w", c, err)
		}
	}
	return g, nil
}

// launchLinks starts a backend, and returns how each link reaches it.
func launchLinks(s *testkit.Standalone, kind string, say func(string)) (map[string]*backend, error) {
	started, err := launch(s, []string{kind}, setup{durable: true, quorum: 3}, say)
	if err != nil {
		return nil, err
	}
	behindRelays := *started[0]
	behindRelays.hosts = slices.Clone(behindRelays.hosts)
	if err := s.Try(func() { behindRelays.addRelays(s, 0) }); err != nil {
		return nil, err
	}
	return map[string]*backend{loopback: started[0], relayed: &behindRelays}, behindRelays.setDelay(nearDelay, 0)
}

// checkExclusion lets two clients compete for one name. Calls of new names cannot show that a client excludes others.
func checkExclusion(ctx context.Context, open freeOpener) (err error) {
	ctx, cancel := context.WithTimeout(ctx, freeTimeout)
	defer cancel()
	var clients [2]*freeClient
	for i := range clients {
		if clients[i], err = open(ctx, 1); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, clients[i].close()) }()
	}

	var held heldNames
	name := newName()
	return inParallel(len(clients), func(i int) error { return held.call(ctx, clients[i], name, 200*time.Millisecond) })
}

// heldNames is the set of names under which a caller is working.
type heldNames struct{ names sync.Map }

// call works under the lock for that time. It returns errTwoHolders if another caller is working under the same name.
func (h *heldNames) call(ctx context.Context, client *freeClient, name string, work time.Duration) error {
	return client.do(ctx, name, func(context.Context) error {
		if _, held := h.names.LoadOrStore(name, nil); held {
			return errTwoHolders
		}
		time.Sleep(work)
		h.names.Delete(name)
		return nil
	})
}

// A freeTurn is the load of one client in one round.
type freeTurn struct {
	freeCase
	client *freeClient
	prefix string // of the names that only this turn uses
	calls  atomic.Int64
	held   heldNames
}

// measure returns the calls a second of one turn. The client is new, and closed afterwards, so it cannot take time from
// the next one.
func (c freeCase) measure(ctx context.Context, open freeOpener, length time.Duration) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, length+freeTimeout)
	defer cancel()
	runtime.GC() // of the previous client's garbage
	client, err := open(ctx, c.callers)
	if err != nil {
		return 0, err
	}
	t := &freeTurn{freeCase: c, client: client, prefix: newName() + ":"}
	if err := t.run(ctx, freeWarmup); err != nil {
		return 0, errors.Join(err, client.close())
	}

	before, began := t.calls.Load(), time.Now()
	err = t.run(ctx, length)
	took := time.Since(began)
	return float64(t.calls.Load()-before) / took.Seconds(), errors.Join(err, client.close())
}

// run lets the callers loop for that time, and waits for their last calls and releases. It returns the first error, or
// errTwoHolders if any call has found that.
func (t *freeTurn) run(ctx context.Context, length time.Duration) error {
	end := time.Now().Add(length)
	errs := make([]error, t.callers)
	var running sync.WaitGroup
	for caller := range t.callers {
		running.Go(func() {
			for more := true; more; more = errs[caller] == nil && time.Now().Before(end) {
				errs[caller] = t.held.call(ctx, t.client, t.name(caller, t.calls.Add(1)), 0)
			}
		})
	}
	running.Wait()
	if t.client.awaitReleases != nil {
		errs = append(errs, t.client.awaitReleases())
	}

	if errors.Is(errors.Join(errs...), errTwoHolders) {
		return errTwoHolders
	}
	return cmp.Or(errs...)
}

// name returns the name for the turn's nth call.
func (t *freeTurn) name(caller int, n int64) string {
	switch {
	case t.names == namesOwn:
		return t.prefix + strconv.Itoa(caller)
	case t.names == namesReused:
		return "reused:" + strconv.FormatInt(n%reusedCount, 10)
	case t.names == namesMixed && n%2 == 0:
		return "reused:" + strconv.FormatInt(n/2%reusedCount, 10)
	}
	return t.prefix + strconv.FormatInt(n, 10)
}
