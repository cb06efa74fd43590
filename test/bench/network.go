package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// networkClients are the clients whose round trips are counted, by backend.
var networkClients = map[string][]string{
	"redis":     {"pawl", pawlGoRedis, "rueidislock", "bsm/redislock", "redsync"},
	"redlock":   {"pawl", pawlGoRedis, "redsync"},
	"postgres":  {"pawl", pawlPgx, "pg_advisory_lock", transactionClient},
	"mariadb":   {"pawl", "GET_LOCK", transactionClient},
	"mysql-8.4": {"pawl", "GET_LOCK", transactionClient},
	"etcd":      {"pawl", "concurrency.Mutex"},
	"zk":        {"pawl", "go-zookeeper Lock"},
}

// A network is a set of backends behind relays that delay all traffic.
type network struct {
	backends []*backend
	rtt      time.Duration
	say      func(string)
}

// A row has the round trips of one client over one backend.
type row struct {
	backend *backend
	client  string
	cases   []string // to be measured
	found   figures
	err     error
}

// startNetwork starts the backends of those kinds that have servers. They do not sync to disk, so that only round trips
// take time.
func startNetwork(s *testkit.Standalone, kinds []string, delay time.Duration, say func(string)) (*network, error) {
	kinds = slices.DeleteFunc(slices.Clone(kinds), func(kind string) bool { return kind == "file" || kind == "mem" })
	backends, err := launch(s, kinds, setup{delay: delay, quorum: 3}, say)
	return &network{backends, 2 * delay, say}, err
}

// rows returns what there is to measure of the given clients and cases; nil means all.
func (n *network) rows(clients, cases []string) []*row {
	var rows []*row
	for _, b := range n.backends {
		for _, client := range networkClients[b.kind] {
			r := &row{backend: b, client: client, cases: slices.Clone(lockCases)}
			if client == transactionClient {
				r.cases = slices.Clone(transactionCases)
			}
			if cases != nil {
				r.cases = slices.DeleteFunc(r.cases, func(name string) bool { return !slices.Contains(cases, name) })
			}
			if len(r.cases) > 0 && selected(client, clients) {
				rows = append(rows, r)
			}
		}
	}
	return rows
}

// measure fills in the rows. It measures one at a time, since the processor time of one would lengthen another's
// round trips.
func (n *network) measure(ctx context.Context, rows []*row) error {
	var errs []error
	for _, r := range rows {
		r.backend.awaitReady(ctx, n.say)
		if r.client == transactionClient {
			r.found, r.err = measureTransactions(ctx, r.backend, n.rtt, r.cases)
		} else {
			r.found, r.err = meter{openers[r.client], r.backend.urlFor(r.client), n.rtt}.measure(ctx, r.cases)
		}
		if r.err != nil {
			errs = append(errs, fmt.Errorf("%s, %s: %w", r.backend.kind, r.client, r.err))
		}
	}
	return cmp.Or(ctx.Err(), errors.Join(errs...))
}

// cell formats one figure of the row.
func (r *row) cell(name string) string {
	x, ok := r.found[name]
	switch {
	case !ok:
		return "-"
	case name == caseShare:
		return fmt.Sprintf("%.2f", x)
	}
	return fmt.Sprintf("%.1f", x)
}

// printRows writes a table of locks and one of transactions, with the target beside each figure that misses it.
func printRows(w io.Writer, rows []*row) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, cases := range [][]string{lockCases, transactionCases} {
		header := "BACKEND\tCLIENT\t" + strings.ToUpper(strings.Join(cases, "\t")) + "\n"
		for _, r := range rows {
			if !slices.Contains(cases, r.cases[0]) {
				continue
			}
			fmt.Fprintf(t, "%s%s\t%s", header, r.backend.kind, r.client)
			header = ""
			for _, name := range cases {
				fmt.Fprint(t, "\t", r.cell(name))
				if target, missed := r.misses(name); missed {
					fmt.Fprintf(t, " (target %.1f)", target)
				}
			}
			fmt.Fprintln(t)
		}
		if header == "" {
			fmt.Fprintln(t)
		}
	}
	return t.Flush()
}

// printRoundTrips measures what the flags select and prints it.
func (o *options) printRoundTrips(ctx context.Context, w io.Writer, say func(string)) error {
	s := &testkit.Standalone{}
	defer s.Close()
	n, err := startNetwork(s, o.kinds("all"), o.delay, say)
	if err != nil {
		return err
	}
	cases := list(o.cases)
	if slices.Contains(cases, "all") {
		cases = nil
	}
	rows := n.rows(list(o.clients), cases)
	if len(rows) == 0 {
		return fmt.Errorf("nothing to measure: no such backend, client or case; the cases are %s",
			strings.Join(slices.Concat(lockCases, transactionCases), ", "))
	}
	return errors.Join(n.measure(ctx, rows), printRows(w, rows))
}

// setDelay changes the one-way delay of all relays. No measurement may be running.
func (n *network) setDelay(d time.Duration) error {
	n.rtt = 2 * d
	for _, b := range n.backends {
		if err := b.setDelay(d, d); err != nil {
			return err
		}
	}
	return nil
}
