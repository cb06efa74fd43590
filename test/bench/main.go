// Command bench measures pawl beside other lock libraries, on servers that it starts itself.
//
//	go run .                                  one hot name and many held leases on Redis
//	go run . -case all -backend etcd,zk       all loopback cases on those backends
//	go run . -case uncontended-16 -far 500us  with a round-trip time of 1 ms
//	go run . -round-trips -backend redis      round trips, through a relay that delays all traffic
//	go run . -counts                          requests, round trips and load on every backend; fails on a miss
//	go run . -free - -backend postgres        a free lock with a new name; a path rewrites that section
//	go run . -free - -backend mariadb -client pawl,table -case new,reused,mixed,relay,16 -pool 7
//	go run . -near - -backend redis           a round trip of 1 ms and 10 ms of work; a path rewrites that section
//	go run . -distant -                       a distant process beside a near loop on SQL; a path rewrites that section
//	go run . -load - -backend redis           overload and the use of a contended lock, through the relay
//	go run . -load ../../docs/reference/benchmarks.md   rewrites those sections of that page, in about ten minutes
//	go run . -fleet - -backend redis          many clients on one Redis or SQL server, and what a call costs the server
//	go run . -fleet ../../docs/reference/benchmarks.md  rewrites that section of that page, in about ten minutes
//	go run . -trouble - -backend etcd         what clients send to a backend in trouble; a path rewrites that section
//	go run . -confirmed -                     Redis locks that a replica confirms; a path rewrites that section
//	go run . -types - -case permits-free      semaphores, read-write locks and fair locks; needs Maven and a JDK
//	go run . -types ../../docs/reference/benchmarks.md  rewrites that section of that page, in about 15 minutes
//	go run . -peers ../../docs/reference/benchmarks.md  writes that page, in about 70 minutes
//
// Each loopback round runs in new processes, and the rounds of all clients are interleaved, so that a busy moment of
// the machine affects all of them. Requests are read from the server's own counters. To profile:
//
//	go build -o bench . && ./bench -case hot-1 -client pawl -profile DIR
//	go tool pprof -top -cum bench DIR/hot-1.redis.pawl.cpu
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/benchmarks/internal/relay"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

const workerFlag = "as-worker"

type options struct {
	rounds                    int
	length, delay, far        time.Duration
	cases, backends, clients  string
	profile, json             string
	peers, near, load, fleet  string
	trouble, distant          string
	confirmed, types          string
	counts, quick, roundTrips bool

	free         string
	freeSettings freeSettings
}

func main() {
	relay.ServeIfChild()

	o := options{freeSettings: defaultFreeSettings}
	flag.IntVar(&o.rounds, "rounds", 3, "rounds of each client")
	flag.DurationVar(&o.length, "for", 1200*time.Millisecond, "duration of a round; with -free, 500ms by default")
	flag.StringVar(&o.cases, "case", "",
		"comma-separated cases, or all (default hot-1,held; with -round-trips, -load, -fleet and -types all);\n"+
			"with -free: names (new, own, reused, mixed), links (loopback, relay) and callers (1, 16, 256)")
	flag.StringVar(&o.backends, "backend", "",
		"comma-separated backends, or all (default redis; with -round-trips, -counts, -free, -near, -distant, -load, -fleet, -trouble, -types and -peers all)")
	flag.StringVar(&o.clients, "client", "", `comma-separated clients; "table" for "table, every 10 ms" (default all)`)
	flag.BoolVar(&o.roundTrips, "round-trips", false, "count round trips through a relay that delays all traffic")
	flag.DurationVar(&o.delay, "delay", defaultDelay,
		"with -round-trips: the one-way delay; a longer one is more exact on a busy machine")
	flag.DurationVar(&o.far, "far", 0, "one-way delay in front of each server, for the loopback cases")
	flag.StringVar(&o.profile, "profile", "", "write CPU, allocation, block and mutex profiles to this directory")
	flag.StringVar(&o.json, "json", "", "write the results of the loopback cases to this file as JSON")
	flag.StringVar(&o.peers, "peers", "", "measure everything and write the page to this file; - prints it")
	flag.StringVar(&o.free, "free", "", "measure a lock that nobody holds, and replace that section in this page; - prints it")
	flag.IntVar(&o.freeSettings.connections, "pool", o.freeSettings.connections,
		"with -free: the connections of pawl and of the table on SQL; pawl has 5 on a default PostgreSQL, and 7 on MySQL")
	flag.StringVar(&o.near, "near", "",
		"measure a backend at a round trip of 1 ms, and replace that section in this page; - prints it")
	flag.StringVar(&o.distant, "distant", "",
		"measure a distant process beside a near one on SQL, and replace that section in this page; - prints it")
	flag.StringVar(&o.load, "load", "",
		"measure overload and the use of a contended lock, and replace their sections in this page; - prints them")
	flag.StringVar(&o.fleet, "fleet", "",
		"measure many clients on one Redis or SQL server, and replace that section in this page; - prints it")
	flag.StringVar(&o.trouble, "trouble", "",
		"count what clients send to a backend in trouble, and replace that section in this page; - prints it")
	flag.StringVar(&o.confirmed, "confirmed", "",
		"measure Redis locks that a replica confirms or that have backups, and replace those sections in this page; - prints it")
	flag.StringVar(&o.types, "types", "",
		"measure semaphores, read-write locks and fair locks, and replace that section in this page; - prints it")
	flag.BoolVar(&o.counts, "counts", false,
		"count requests, round trips and callers served under load, and fail if one misses its target")
	flag.BoolVar(&o.quick, "quick", false, "with -peers: one round only; with -types: very short loads, to check the set-up")
	worker := flag.Bool(workerFlag, false, "run as a worker process (internal)")
	flag.Parse()
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "for" {
			o.freeSettings.turn = o.length
		}
	})

	if *worker {
		bench.Worker(os.Stdin, os.Stdout, withWork(openers))
		return
	}

	if err := o.validate(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		flag.Usage()
		os.Exit(64)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := o.run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func (o *options) validate(args []string) error {
	if len(args) > 0 || o.rounds < 1 || o.length <= 0 || o.delay <= 0 || o.freeSettings.connections < 1 {
		return errors.New("all numbers must be positive, and there are no arguments")
	}

	parts := map[string]string{"free": o.free, "near": o.near, "distant": o.distant, "load": o.load, "fleet": o.fleet,
		"trouble": o.trouble, "confirmed": o.confirmed, "types": o.types}
	for name, path := range parts {
		if path != "" && path != "-" && o.backends+o.clients+o.cases != "" {
			return fmt.Errorf("-backend, -client and -case would leave rows out of the page: use them with -%s -", name)
		}
	}

	for _, kind := range list(o.backends) {
		if slices.Contains(loadOnlyKinds, kind) && o.load == "" && o.peers == "" && !o.counts {
			return fmt.Errorf("%s is measured only by -load, -peers and -counts", kind)
		}
	}
	for _, kind := range o.loadKinds() {
		if !slices.Contains(allKinds(), kind) {
			return fmt.Errorf("no backend %q; the backends are %s", kind, strings.Join(allKinds(), ", "))
		}
	}
	return nil
}

func list(s string) []string {
	if s == "" {
		return nil
	}
	return strings.Split(s, ",")
}

// kinds returns the backends that -backend selects, without loadOnlyKinds.
func (o *options) kinds(byDefault string) []string {
	return slices.DeleteFunc(o.selectedKinds(byDefault), func(kind string) bool {
		return slices.Contains(loadOnlyKinds, kind)
	})
}

// loadKinds returns the backends that are measured under load.
func (o *options) loadKinds() []string { return o.selectedKinds("all") }

// selectedKinds returns the backends that -backend selects. The name mysql stands for MariaDB, which needs only Debian.
func (o *options) selectedKinds(byDefault string) []string {
	kinds := list(cmp.Or(o.backends, byDefault))
	if slices.Contains(kinds, "all") {
		return allKinds()
	}
	if i := slices.Index(kinds, "mysql"); i >= 0 {
		kinds[i] = "mariadb"
	}
	return kinds
}

func allKinds() (kinds []string) {
	for _, s := range starters {
		kinds = append(kinds, s.kind)
	}
	return kinds
}

func (o *options) run(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	say := func(text string) { fmt.Fprintln(os.Stderr, "bench:", text) }
	p := &bench.Plan{Openers: openers, Rounds: o.rounds, For: o.length, Warmup: 300 * time.Millisecond,
		Timeout: 30 * time.Second, Worker: []string{self, "-" + workerFlag}, Profile: o.profile, Progress: say,
		Note: say}
	if o.profile != "" {
		if err := os.MkdirAll(o.profile, 0o755); err != nil {
			return err
		}
	}

	var results []bench.Result
	switch {
	case o.roundTrips:
		err = o.printRoundTrips(ctx, os.Stdout, say)
	case o.counts:
		results, err = checkCounts(ctx, p, o.kinds("all"), say)
		err = errors.Join(err, checkNetwork(ctx, os.Stdout, o.loadKinds(), say))
		err = errors.Join(err, checkFleets(ctx, os.Stdout, o.kinds("all"), say))
	case o.free != "":
		results, err = o.write(ctx, freePart, o.free, p)
	case o.near != "":
		results, err = o.write(ctx, nearPart, o.near, p)
	case o.distant != "":
		results, err = o.write(ctx, distantPart, o.distant, p)
	case o.load != "":
		results, err = o.write(ctx, loadPart, o.load, p)
	case o.fleet != "":
		results, err = o.write(ctx, fleetPart, o.fleet, p)
	case o.trouble != "":
		results, err = o.write(ctx, troublePart, o.trouble, p)
	case o.confirmed != "":
		results, err = o.write(ctx, confirmedPart, o.confirmed, p)
	case o.types != "":
		results, err = o.write(ctx, typesPart, o.types, p)
	case o.peers != "":
		results, err = o.write(ctx, wholePage, o.peers, p)
	default:
		results, err = o.printLoopback(ctx, p, say)
	}

	if o.json != "" {
		f, ferr := os.Create(o.json)
		if ferr != nil {
			return errors.Join(err, ferr)
		}
		err = errors.Join(err, bench.JSON(f, results), f.Close())
	}
	return err
}

// printLoopback measures the loopback cases that the flags select, and prints the results.
func (o *options) printLoopback(ctx context.Context, p *bench.Plan, say func(string)) ([]bench.Result, error) {
	s := &testkit.Standalone{}
	defer s.Close()
	p.Cases = casesNamed(list(cmp.Or(o.cases, "hot-1,held")))
	backends, err := launch(s, o.kinds("redis"), setup{durable: true, delay: o.far}, say)
	if err != nil {
		return nil, err
	}
	for _, b := range backends {
		b.awaitReady(ctx, say)
		p.Targets = append(p.Targets, targets(b, list(o.clients))...)
	}
	if len(p.Cases) == 0 || len(p.Targets) == 0 {
		return nil, errors.New("nothing to measure: no such case or client")
	}
	results, err := p.Run(ctx)
	return results, errors.Join(err, bench.Table(os.Stdout, results))
}
