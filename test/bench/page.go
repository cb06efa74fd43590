package main

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"strings"
	"text/template"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/loadtest"
)

// This file writes docs/reference/benchmarks.md, or a part of it, from a report.

//go:embed page.md.tmpl
var pageTemplate string

// A part is what one flag measures and writes. It begins with heading and ends before next. The whole page has neither.
type part struct {
	heading, next string
	measure       func(*report, context.Context, *options, *bench.Plan) error
	standsAlone   bool // no figure of it is compared with another part, so it may come from another machine, which it names
}

var (
	wholePage     = part{measure: (*report).measureAll}
	freePart      = part{heading: "## A free lock\n", next: nearPart.heading, measure: (*report).measureFree}
	nearPart      = part{heading: "## A backend in the same data center\n", next: "## Round trips\n", measure: (*report).measureNear}
	distantPart   = part{heading: "## A distant process on SQL\n", next: "## Many replicas on one server\n", measure: (*report).measureDistant}
	loadPart      = part{heading: "## Overload\n", next: "## One contended name, with work\n", measure: (*report).measureLoad}
	fleetPart     = part{heading: "## Many replicas on one server\n", next: "## 1,000 concurrent goroutines\n", measure: (*report).measureFleet}
	confirmedPart = part{heading: "## Locks that a replica confirms\n", next: "## Method\n",
		measure: (*report).measureConfirmed, standsAlone: true}
	troublePart = part{heading: "## A backend in trouble\n", next: "## Elections on Kubernetes\n", measure: (*report).measureTrouble}
	typesPart   = part{heading: "## Semaphores, read-write locks and fair locks\n", next: distantPart.heading,
		measure: (*report).measureTypes, standsAlone: true}
)

// split divides a page into the part, which may be missing, and the text around it.
func (p part) split(page string) (before, text, after string, err error) {
	if p.next == "" {
		return "", page, "", nil
	}
	end := strings.Index(page, p.next)
	if end < 0 {
		return "", "", "", fmt.Errorf("there is no heading %q: write the whole page with -peers", strings.TrimSpace(p.next))
	}
	before, _, _ = strings.Cut(page[:end], p.heading)
	return before, page[len(before):end], page[end:], nil
}

// write measures a part and replaces it in the page at path, or prints it if path is "-". A run that fails writes nothing.
func (o *options) write(ctx context.Context, p part, path string, plan *bench.Plan) ([]bench.Result, error) {
	r := &report{rounds: o.rounds}
	var before, after string
	if path != "-" && p.next != "" {
		page, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		before, _, after, err = p.split(string(page))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if machine := describeMachine(); !strings.Contains(before, machine+".") {
			r.otherMachine = machine
		}
		if r.otherMachine != "" && !p.standsAlone {
			return nil, fmt.Errorf("%s was not measured on this machine (%s): pass - to print the section, "+
				"or write the whole page with -peers", path, r.otherMachine)
		}
	}
	if err := p.measure(r, ctx, o, plan); err != nil {
		return r.results, err
	}
	text, err := r.render(p)
	if err != nil {
		return r.results, err
	}
	if path == "-" {
		_, err = fmt.Print(text)
		return r.results, err
	}
	return r.results, savePage(path, before+text+after)
}

// render returns the text of a part.
func (r *report) render(p part) (string, error) {
	var page strings.Builder
	err := template.Must(template.New("page").Option("missingkey=error").Parse(pageTemplate)).Execute(&page, r.values())
	if err != nil {
		return "", err
	}
	_, text, _, err := p.split(page.String())
	return text, err
}

// values returns what the template refers to.
func (r *report) values() map[string]any {
	const rate, mean = "cycles_per_s", "mean_us"
	return map[string]any{
		"Machine": describeMachine(), "Servers": r.servers(), "Clients": describeClients(), "Rounds": r.rounds,

		"FreeTurn": r.freeSettings.turn.Seconds(), "FreePool": r.freeSettings.connections,
		"FreeLoopback": r.freeTable(loopback), "FreeRelayed": r.freeTable(relayed),

		"NearDelay": milliseconds(nearDelay), "NearWork": milliseconds(nearWork), "NearLength": nearLength.Seconds(),
		"Near": r.nearTable(),

		"Delay": milliseconds(defaultDelay), "RoundTrips": r.roundTripTable(), "Transactions": r.transactionTable(),

		"RoundTrip": r.medianRoundTrip(), "Limit": roundTripsPerSecond, "Rate": arrivalRate, "Goroutines": busyGoroutines,
		"Overload": r.overloadTable(), "Strict": r.strictTable(), "Busy": r.busyTable(),
		"ReplicaWork": milliseconds(replicaWork), "Replicas": r.replicaTable(),
		"HTTPWork": milliseconds(httpWork), "HTTPTimeout": milliseconds(httpTimeout),

		"Round": fleetRound.Seconds(), "FleetWork": milliseconds(fleetWork), "Pause": milliseconds(fleetPause),
		"Connections": fleetConnections, "Start": fleetStart.Seconds(), "Warmup": fleetWarmup.Seconds(),
		"Redis": r.fleetTable("redis", fleetScripts), "MariaDB": r.fleetTable("mariadb", fleetSessions),
		"Postgres": r.fleetTable("postgres", fleetWrites, fleetSessions), "Pooler": r.poolerVersion(),

		"Distant": r.distantTable(), "DistantWork": milliseconds(distantWork), "DistantLength": distantLength.Seconds(),

		"Work": milliseconds(workTime), "WorkLimit": int(time.Second / workTime),
		"Contended": r.loopbackTable(column{"cycles/s", workCase.Name, rate},
			column{"p99 of a cycle", workCase.Name, "p99_us"},
			column{"smallest share", workCase.Name, "lowest_share"}),
		"Concurrent": r.loopbackTable(column{"1,000 names: cycles/s", "uncontended-1000", rate},
			column{"mean", "uncontended-1000", mean},
			column{"one name: cycles/s", "hot-1", rate}, column{"mean", "hot-1", mean}),

		"Trouble": r.troubleTable(), "TroubleClients": loadtest.Clients, "TroubleRate": loadtest.Rate,
		"TroubleDeadline": loadtest.Deadline.Seconds(), "TroubleLatency": loadtest.SlowLatency.Seconds(),
		"TroublePeriod": loadtest.RealPeriod.Seconds(),

		"Types": r.types.values(),

		"Takeover": r.takeoverTable(),

		"Evicting":  r.evictingTable(),
		"Confirmed": r.confirmedTable(), "ConfirmedLength": confirmedLength.Seconds(), "OtherMachine": r.otherMachine,
		"ConfirmedRoundTrip": fmt.Sprintf("%.1f ms", r.confirmed.roundTrip.Seconds()*1000),
	}
}

func (r *report) servers() string {
	var servers []string
	for _, b := range r.backends {
		if b.kind != "redlock" {
			servers = append(servers, b.title+" "+b.version)
		}
	}
	return strings.Join(servers, ", ")
}

func (r *report) medianRoundTrip() string {
	var times []time.Duration
	for _, c := range r.cells {
		if ms, ok := c.found[figureRTT]; ok && !c.scenario.hasReplicas() {
			times = append(times, time.Duration(ms*float64(time.Millisecond)))
		}
	}
	if len(times) == 0 {
		return "–"
	}
	return milliseconds(median(times).Round(time.Millisecond))
}

func milliseconds(d time.Duration) string { return fmt.Sprint(d.Milliseconds(), " ms") }
