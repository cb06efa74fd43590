package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// sample is what one round of one client showed. A measure that it does not have is missing.
type sample map[string]float64

// runner measures one client in one case.
type runner struct {
	*Plan
	target    Target
	benchCase Case
	count     counter
	key       string
}

// measure runs one round.
func (r *runner) measure(ctx context.Context) (sample, error) {
	switch r.benchCase.Kind {
	case Cycles:
		return r.cycles(ctx, "", false)
	case Handover:
		return r.handover(ctx)
	case Idle:
		return r.idle(ctx)
	case Held:
		return r.held(ctx)
	}
	return nil, fmt.Errorf("case %q: unknown kind %q", r.benchCase.Name, r.benchCase.Kind)
}

func (r *runner) open(ctx context.Context, n int) ([]*process, func(), error) {
	all := make([]*process, n)
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { all[i], errs[i] = r.start(ctx, r.target, r.benchCase, fmt.Sprintf("%s:first:%d", r.key, i)) })
	}
	wg.Wait()
	end := func() {
		for _, w := range all {
			if w != nil {
				wg.Go(w.end)
			}
		}
		wg.Wait()
	}
	for _, err := range errs {
		if err != nil {
			end()
			return nil, nil, err
		}
	}
	return all, end, nil
}

func (r *runner) length() time.Duration { return max(r.For, r.benchCase.For) }

// cycles lets all processes begin at one instant, and reads the backend's counters when the warm-up and the time are
// over.
func (r *runner) cycles(ctx context.Context, profile string, block bool) (sample, error) {
	ws, end, err := r.open(ctx, r.benchCase.Processes)
	if err != nil {
		return nil, err
	}
	defer end()
	n := r.benchCase.Goroutines / r.benchCase.Processes
	key := func(i int) string {
		if r.benchCase.Own {
			return fmt.Sprintf("%s:%d", r.key, i)
		}
		return r.key
	}
	if r.benchCase.Own && r.benchCase.Keys == 0 { // what the first use of a name costs is not measured here
		for i, w := range ws {
			if _, err := w.call(ctx, request{Op: "prime", Key: key(i), N: n}); err != nil {
				return nil, err
			}
		}
	}
	at := now() + int64(50*time.Millisecond)
	for i, w := range ws {
		o := request{Op: "run", Key: key(i), N: n, At: at, Warmup: r.Warmup, For: r.length(), Block: block}
		if profile != "" && i == 0 {
			o.Profile = profile
		}
		w.send(o)
	}
	if err := sleepUntil(ctx, at+int64(r.Warmup)); err != nil {
		return nil, err
	}
	before, err := r.count.read(ctx)
	if err != nil {
		return nil, err
	}
	if a, err := ws[0].read(ctx, r.Warmup+r.length()); err != nil {
		return nil, err
	} else if !a.Ended {
		return nil, errors.New("the first worker did not report the end of its round")
	}
	after, err := r.count.read(ctx)
	if err != nil {
		return nil, err
	}
	var results []*cycles
	for _, w := range ws {
		a, err := w.read(ctx, r.Warmup+r.length())
		if err == nil && a.Ended {
			a, err = w.read(ctx, 0)
		}
		if err != nil {
			return nil, err
		}
		results = append(results, a.Cycle)
	}
	return r.summarize(results, before, after), nil
}

// summarize combines the results of all processes with the backend's counters before and after the round.
func (r *runner) summarize(results []*cycles, before, after counts) sample {
	times := newTimes()
	var counts, shares []float64
	var total, used, calls, pending float64
	s := sample{}
	for i, c := range results {
		times.Merge(hdrhistogram.Import(c.Times))
		sum := 0.0
		for _, n := range c.Counts {
			counts = append(counts, float64(n))
			sum += float64(n)
		}
		shares = append(shares, sum)
		total += sum
		if c.CPU < 0 || i > 0 && used < 0 {
			used = -1
		} else {
			used += float64(c.CPU)
		}
		if c.Calls < 0 {
			calls = -1
		} else {
			calls += float64(c.Calls)
		}
		pending = max(pending, float64(c.Pending))
	}
	s["cycles_per_s"] = total / r.length().Seconds()
	if total == 0 { // which is a result
		s["max_us"], s["starved"] = pending/1e3, float64(len(counts))
		return s
	}
	s["p50_us"] = float64(times.ValueAtQuantile(50)) / 1e3
	s["p99_us"] = float64(times.ValueAtQuantile(99)) / 1e3
	s["p999_us"] = float64(times.ValueAtQuantile(99.9)) / 1e3
	s["mean_us"] = times.Mean() / 1e3
	s["max_us"] = max(float64(times.Max()), pending) / 1e3 // a cycle that has not even ended is no shorter
	r.fairness(s, counts, shares, total)
	if used >= 0 {
		s["client_cpu_us_per_cycle"] = used / 1e3 / total
	}
	r.counted(s, before, after, total)
	if _, ok := s["commands_per_cycle"]; !ok && calls >= 0 {
		s["commands_per_cycle"] = calls / total
	}
	return s
}

// fairness enters how evenly the cycles were spread over the goroutines (counts) and the processes (shares).
func (r *runner) fairness(s sample, counts, shares []float64, total float64) {
	if len(counts) > 1 && !r.benchCase.Own {
		s["jain"] = jain(counts)
		s["starved"] = 0
		for _, n := range counts {
			if n == 0 {
				s["starved"]++
			}
		}
	}
	if len(shares) > 1 {
		s["jain_processes"] = jain(shares)
		low, high := shares[0], shares[0]
		for _, n := range shares {
			low, high = min(low, n), max(high, n)
		}
		s["lowest_share"], s["highest_share"] = low/total, high/total
	}
}

// jain returns the fairness index of Jain, Chiu and Hawe (1984): 1 is equal, 1/n is one for all.
func jain(xs []float64) float64 {
	var sum, squares float64
	for _, x := range xs {
		sum += x
		squares += x * x
	}
	if squares == 0 {
		return 0
	}
	return sum * sum / (float64(len(xs)) * squares)
}

// counted enters what the backend counted.
func (r *runner) counted(s sample, before, after counts, cycles float64) {
	if before.commands >= 0 && after.commands >= 0 {
		s["commands_per_cycle"] = float64(after.commands-before.commands) / cycles
	}
	if before.bytes >= 0 && after.bytes >= 0 {
		s["bytes_per_cycle"] = float64(after.bytes-before.bytes) / cycles
	}
	if before.cpu >= 0 && after.cpu >= 0 {
		s["server_cpu_us_per_cycle"] = float64(after.cpu-before.cpu) / 1e3 / cycles
	}
}

// handover passes a lock back and forth between two processes. Each time one of them waits, the other unlocks: from
// then until the first one has it is a handover.
func (r *runner) handover(ctx context.Context) (sample, error) {
	ws, end, err := r.open(ctx, 2)
	if err != nil {
		return nil, err
	}
	defer end()
	lock := request{Op: "lock", Key: r.key}
	has, waits := ws[0], ws[1]
	if _, err := has.call(ctx, lock); err != nil {
		return nil, err
	}
	before, err := r.count.read(ctx)
	if err != nil {
		return nil, err
	}
	times := newTimes()
	for end := time.Now().Add(r.length()); time.Now().Before(end) || times.TotalCount() < 3; {
		waits.send(lock)
		// Long enough to be in the queue; never synchronized with a client's polling.
		if err := pause(ctx, 15*time.Millisecond+rand.N(20*time.Millisecond)); err != nil {
			return nil, err
		}
		gone, err := has.call(ctx, request{Op: "unlock"})
		if err != nil {
			return nil, err
		}
		got, err := waits.read(ctx, 0)
		if err != nil {
			return nil, err
		}
		times.RecordValue(max(got.At-gone.At, 0))
		has, waits = waits, has
	}
	after, err := r.count.read(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := has.call(ctx, request{Op: "unlock"}); err != nil {
		return nil, err
	}
	s := sample{
		"p50_us": float64(times.ValueAtQuantile(50)) / 1e3, "p99_us": float64(times.ValueAtQuantile(99)) / 1e3,
		"p999_us": float64(times.ValueAtQuantile(99.9)) / 1e3, "max_us": float64(times.Max()) / 1e3,
		"mean_us": times.Mean() / 1e3, "cycles": float64(times.TotalCount()),
	}
	r.counted(s, before, after, float64(times.TotalCount()))
	return s, nil
}

// settled is how long a process gets to become idle before it is measured.
const settled = time.Second

// rest returns what a process that does nothing costs over d.
func (r *runner) rest(ctx context.Context, w *process, s sample, d time.Duration) (idleUsage, error) {
	before, err := r.count.read(ctx)
	if err != nil {
		return idleUsage{}, err
	}
	from := time.Now()
	// Each sample begins with a garbage collection: the CPU is that between two of them.
	a, err := w.call(ctx, request{Op: "usage", For: d})
	if err != nil {
		return idleUsage{}, err
	}
	after, err := r.count.read(ctx)
	took := time.Since(from).Seconds()
	if err != nil {
		return idleUsage{}, err
	}
	b, err := w.call(ctx, request{Op: "usage"})
	if err != nil {
		return idleUsage{}, err
	}
	if after.commands >= 0 {
		s["commands_per_s"] = float64(after.commands-before.commands) / took
	} else if a.Stat.Calls >= 0 {
		s["commands_per_s"] = float64(b.Stat.Calls-a.Stat.Calls) / took
	}
	if after.bytes >= 0 {
		s["bytes_per_s"] = float64(after.bytes-before.bytes) / took
	}
	if b.Stat.CPU >= 0 {
		s["client_cpu_ms_per_s"] = float64(b.Stat.CPU-a.Stat.CPU) / 1e6 / took
	}
	return *a.Stat, nil
}

// idle watches many waiters for a lock that another process holds.
func (r *runner) idle(ctx context.Context) (sample, error) {
	ws, end, err := r.open(ctx, 2)
	if err != nil {
		return nil, err
	}
	defer end()
	holder, w := ws[0], ws[1]
	if _, err := holder.call(ctx, request{Op: "lock", Key: r.key}); err != nil {
		return nil, err
	}
	base, err := w.call(ctx, request{Op: "usage", For: 200 * time.Millisecond})
	if err != nil {
		return nil, err
	}
	if _, err := w.call(ctx, request{Op: "wait", Key: r.key, N: r.benchCase.Goroutines, For: settled}); err != nil {
		return nil, err
	}
	s := sample{}
	stat, err := r.rest(ctx, w, s, r.length())
	if err != nil {
		return nil, err
	}
	n := float64(r.benchCase.Goroutines)
	s["goroutines_per_item"] = float64(stat.Goroutines-base.Stat.Goroutines)/n - 1 // besides the caller's
	s["heap_bytes_per_item"] = float64(stat.Heap-base.Stat.Heap) / n
	s["stack_bytes_per_item"] = float64(stat.Stack-base.Stat.Stack) / n
	if _, err := w.call(ctx, request{Op: "leave"}); err != nil {
		return nil, err
	}
	_, err = holder.call(ctx, request{Op: "unlock"})
	return s, err
}

// held watches many leases.
func (r *runner) held(ctx context.Context) (sample, error) {
	ws, end, err := r.open(ctx, 1)
	if err != nil {
		return nil, err
	}
	defer end()
	w := ws[0]
	// The first lease starts what all share.
	for _, op := range []request{{Op: "keys", Key: r.key + ":one", N: 1}, {Op: "hold"},
		{Op: "keys", Key: r.key, N: r.benchCase.Goroutines}} {
		if _, err := w.call(ctx, op); err != nil {
			return nil, err
		}
	}
	base, err := w.call(ctx, request{Op: "usage", For: 200 * time.Millisecond})
	if err != nil {
		return nil, err
	}
	if _, err := w.call(ctx, request{Op: "hold"}); err != nil {
		return nil, err
	}
	if err := pause(ctx, settled); err != nil {
		return nil, err
	}
	s := sample{}
	stat, err := r.rest(ctx, w, s, r.length())
	if err != nil {
		return nil, err
	}
	n := float64(r.benchCase.Goroutines)
	s["goroutines_per_item"] = float64(stat.Goroutines-base.Stat.Goroutines) / n
	s["heap_bytes_per_item"] = float64(stat.Heap-base.Stat.Heap) / n
	_, err = w.call(ctx, request{Op: "leave"})
	return s, err
}

func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func sleepUntil(ctx context.Context, at int64) error { return pause(ctx, time.Duration(at-now())) }
