package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// This file measures the lock types other than Mutex: each of the typeLoads with each of the typeColumns, one at a time.

const (
	typesDelay = time.Millisecond // in each direction

	warmupDivisor = 4  // a warm-up has this part of its load
	quickDivisor  = 16 // and so has a load with -quick

	// setupTimeout is the time for opening and closing the clients of a load.
	setupTimeout = time.Minute
)

const (
	redisson = "Redisson"
	curator  = "Curator"
	advisory = "pg_advisory_lock"
)

// A typeColumn is one library on one backend.
type typeColumn struct{ kind, client, title string }

var typeColumns = []typeColumn{
	{"redis", "pawl", "pawl on Redis"},
	{"redis", redisson, redisson},
	{"postgres", "pawl", "pawl on PostgreSQL"},
	{"postgres", advisory, "advisory locks"},
	{"mariadb", "pawl", "pawl on MariaDB"},
	{"etcd", "pawl", "pawl on etcd"},
	{"zk", "pawl", "pawl on ZooKeeper"},
	{"zk", curator, curator},
}

func (c typeColumn) isJava() bool { return c.client == redisson || c.client == curator }

// needsWarmup reports whether the client or the server runs in a JVM.
func (c typeColumn) needsWarmup() bool { return c.isJava() || c.kind == "zk" }

// supports reports whether the library can express the load. Curator's semaphore has no equivalent of TryDo: with a
// timeout of zero, it refuses a caller whenever another one is acquiring.
func (c typeColumn) supports(l typeLoad) bool {
	switch c.client {
	case advisory:
		return l.permits == 0
	case curator:
		return l.mode != modeTryPermit
	}
	return true
}

type typeCell struct {
	column typeColumn
	load   typeLoad
}

// A typeResult has the calls of a cell, or the reason why it has no figure.
type typeResult struct {
	calls []typeCall
	err   error
}

// A typeSurvey is the measurement of some columns under some loads.
type typeSurvey struct {
	columns []typeColumn
	loads   []typeLoad
	java    *testkit.JavaPeer
	say     func(string)

	results   map[typeCell]typeResult
	roundTrip time.Duration
	versions  []string // of the servers and the JVM
}

// An applyFunc applies a load to new clients of one column.
type applyFunc func(context.Context, typeLoad) ([]typeCall, error)

// A startFunc starts the processes of a column. They end with the Standalone.
type startFunc func(*testkit.Standalone, typeColumn) (applyFunc, error)

// newTypeSurvey returns a survey of the cells that the flags select.
func newTypeSurvey(o *options, say func(string)) typeSurvey {
	s := typeSurvey{say: say, results: map[typeCell]typeResult{}}
	for _, l := range typeLoads {
		if o.quick {
			l = l.dividedBy(quickDivisor)
		}
		if o.cases == "all" || selected(l.name, list(o.cases)) {
			s.loads = append(s.loads, l)
		}
	}

	for _, c := range typeColumns {
		wanted := slices.Contains(o.kinds("all"), c.kind) && selected(c.client, list(o.clients))
		if wanted && slices.ContainsFunc(s.loads, c.supports) {
			s.columns = append(s.columns, c)
		}
	}
	return s
}

func emptySurveyError() error {
	var cases, clients []string
	for _, l := range typeLoads {
		cases = append(cases, l.name)
	}
	for _, c := range typeColumns {
		clients = append(clients, c.client+" on "+c.kind)
	}

	return fmt.Errorf("nothing to measure: the cases are %s; the clients are %s",
		strings.Join(cases, ", "), strings.Join(clients, ", "))
}

func (r *report) measureTypes(ctx context.Context, o *options, plan *bench.Plan) (err error) {
	r.types = newTypeSurvey(o, plan.Progress)
	s := &r.types
	if len(s.columns) == 0 && o.types != "" {
		return emptySurveyError()
	}

	if slices.ContainsFunc(s.columns, typeColumn.isJava) {
		s.say("building the Java peers")
		s.java, err = buildJava()
		if err != nil {
			return err
		}
		defer s.java.Remove()
		s.versions = append(s.versions, javaVersion())
	}

	s.roundTrip, err = relayRoundTrip(ctx, typesDelay)
	if err != nil {
		return err
	}

	return s.measure(ctx, s.start)
}

// relayRoundTrip returns the median round trip through a relay with that one-way delay.
func relayRoundTrip(ctx context.Context, delay time.Duration) (time.Duration, error) {
	e, err := startEcho(delay)
	if err != nil {
		return 0, err
	}
	defer e.close()

	times := make([]time.Duration, 101)
	for i := range times {
		times[i], err = timed(func() error { return e.roundTrip(ctx) })
		if err != nil {
			return 0, err
		}
	}
	return median(times), nil
}

// start is the startFunc of real servers.
func (s *typeSurvey) start(processes *testkit.Standalone, c typeColumn) (applyFunc, error) {
	started, err := launch(processes, []string{c.kind}, setup{durable: c.kind != "zk", delay: typesDelay}, s.say)
	if err != nil {
		return nil, err
	}
	b := started[0]

	if version := b.title + " " + b.queryVersion(); !slices.Contains(s.versions, version) {
		s.versions = append(s.versions, version)
	}

	if c.isJava() {
		j, err := startJVM(s.java, c.client, b.hosts[0])
		if err != nil {
			return nil, err
		}
		processes.Cleanup(j.stop)
		return j.apply, nil
	}

	open := typeLoad.openPawl
	if c.client == advisory {
		open = typeLoad.openAdvisory
	}
	return func(ctx context.Context, l typeLoad) ([]typeCall, error) {
		return l.apply(ctx, func() (*typeClient, error) { return open(l, ctx, b.url) })
	}, nil
}

// measure measures every cell. It fails only if ctx ends or pawl admits too many holders. Any other error is the result
// of its cell.
func (s *typeSurvey) measure(ctx context.Context, start startFunc) error {
	for _, c := range s.columns {
		if err := s.measureColumn(ctx, &columnRun{column: c, start: start}); err != nil {
			return err
		}
	}
	return nil
}

func (s *typeSurvey) measureColumn(ctx context.Context, run *columnRun) error {
	defer run.stop()

	for _, l := range s.loads {
		if !run.column.supports(l) {
			continue
		}

		label := run.column.title + ", " + l.name
		calls, err := run.measure(ctx, l)
		if isPawl(run.column.client) && errors.Is(err, errTooManyHolders) {
			return fmt.Errorf("%s: %w", label, err)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}

		s.results[typeCell{run.column, l}] = typeResult{calls, err}
		if err != nil {
			s.say(fmt.Sprintf("%s: FAILED: %v", label, err))
			run.stop() // The next cell gets new processes.
			continue
		}
		for _, mode := range l.modes() {
			s.say(fmt.Sprintf("%s (%s): %v", label, mode, l.tally(calls, mode)))
		}
	}
	return nil
}

// A columnRun has the processes of a column.
type columnRun struct {
	column    typeColumn
	start     startFunc
	processes *testkit.Standalone // nil if they are not running
	apply     applyFunc
}

// measure starts the processes if necessary, warms them up, and applies the load.
func (r *columnRun) measure(ctx context.Context, l typeLoad) (calls []typeCall, err error) {
	warmups := []typeLoad{l.dividedBy(warmupDivisor)}
	if r.processes == nil {
		r.processes = &testkit.Standalone{}
		r.apply, err = r.start(r.processes, r.column)
		if err != nil {
			return nil, err
		}
		warmups = append(warmups, l) // A new JVM has the most code to compile.
	}

	if r.column.needsWarmup() {
		for _, warmup := range warmups {
			if _, err := r.applyChecked(ctx, warmup); err != nil {
				return nil, fmt.Errorf("warm-up: %w", err)
			}
		}
	}

	return r.applyChecked(ctx, l)
}

// applyChecked applies a load with a timeout, and checks exclusion.
func (r *columnRun) applyChecked(ctx context.Context, l typeLoad) ([]typeCall, error) {
	ctx, cancel := context.WithTimeout(ctx, l.length+l.deadline()+setupTimeout)
	defer cancel()

	calls, err := r.apply(ctx, l)
	return calls, cmp.Or(l.checkExclusion(calls), err)
}

func (r *columnRun) stop() {
	if r.processes != nil {
		r.processes.Close()
		r.processes = nil
	}
}
