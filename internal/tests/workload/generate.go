package workload

import (
	"cmp"
	"math/rand/v2"
	"slices"
)

// generator draws a program. A program uses only a random subset of the operations, kinds, features and faults, and a
// few features very often. That reaches rare combinations sooner than an even mix does (Groce and others, Swarm
// Testing, ISSTA 2012).
type generator struct {
	*rand.Rand
	target  Target
	program *Program

	features   map[string]frequency
	operations []*operation
	kinds      []Kind
	ttls       []Duration
	works      []Duration
	horizon    Duration // the steps begin before this time
	nestable   int      // how many more nested steps the program may have
}

// frequency is how often a program uses a feature.
type frequency int

const (
	never frequency = iota
	sometimes
	mostly
)

// Generate returns the program of a seed.
func Generate(target Target, seed uint64) *Program {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1)), target: target, features: map[string]frequency{}, nestable: 16}
	g.program = g.settings(seed)
	g.chooseSubsets()

	for range 2 + g.IntN(pick(g, 4, 8, 16)) {
		s := g.step(pick(g, g.operations...), nil)
		if len(g.program.Steps) > 0 && g.oneIn(4) {
			s.At = pick(g, g.program.Steps...).At
		}
		g.program.Steps = append(g.program.Steps, s)
		if g.use("in every process") && len(g.program.Steps) < maxCopiedSteps {
			g.copyToOtherProcesses(s)
		}
	}
	if g.oneIn(12) {
		g.addLockstep()
	}
	// A fault excuses a lack of progress for a long time, so most programs with a high load have none.
	disturbed := !g.oneIn(4)
	if g.oneIn(12) {
		g.addInterruptions()
		disturbed = g.oneIn(4)
	}
	if g.oneIn(25) {
		g.addArrivals()
		disturbed = g.oneIn(4)
	}
	if disturbed {
		g.addDisturbances()
	}
	if g.program.Uses("turn") && slices.Contains(target.Kinds, Once) && g.oneIn(3) {
		g.addCronLines()
	}
	g.addAsyncUnlock() // last, so that it reaches the steps of all the functions above

	slices.SortStableFunc(g.program.Steps, func(a, b *Step) int { return cmp.Compare(a.At, b.At) })
	slices.SortStableFunc(g.program.Faults, func(a, b *Fault) int { return cmp.Compare(a.At, b.At) })
	return g.program
}

func (g *generator) settings(seed uint64) *Program {
	p := &Program{
		Backend:    g.target.Backend,
		Seed:       seed,
		Processes:  pick(g, 1, 2, 2, 3, 3, 4),
		Servers:    pick(g, g.target.Servers...),
		Latency:    pick(g, 50*microsecond, 500*microsecond, 500*microsecond, 5*millisecond, 20*millisecond),
		Slice:      pick(g, 0, 0, 300*millisecond),
		Hooks:      g.oneIn(2),
		Period:     pick(g, millisecond, 200*millisecond, second, 3*second),
		SkipMissed: g.oneIn(2),
		OnPlan:     g.oneIn(4),
		Attempts:   pick(g, 0, 1, 1, 3),
		Grace:      pick(g, 0, 0, 0, 100*millisecond, 5*second),
	}
	p.BlockedHooks = p.Hooks && g.oneIn(4)
	p.PanickingHooks = p.Hooks && g.oneIn(4)
	p.Jitter = pick(g, 0, 0, p.Period/2, 2*p.Period, 5*second)
	for _, option := range g.target.Options {
		if g.oneIn(4) {
			p.Options = append(p.Options, option)
		}
	}
	return p
}

func (g *generator) chooseSubsets() {
	var weighted []*operation
	for _, op := range operations {
		if g.supports(op) {
			weighted = append(weighted, slices.Repeat([]*operation{op}, op.weight)...)
		}
	}
	kinds := slices.DeleteFunc(slices.Clone(g.target.Kinds), func(k Kind) bool { return k == Once })
	if g.oneIn(3) {
		g.operations = subset(g, 25, weighted...)
		g.kinds = subset(g, 25, kinds...)
	} else { // few operations on few names, so that calls and faults meet
		g.operations = []*operation{pick(g, weighted...)}
		g.kinds = []Kind{pick(g, kinds...)}
		if g.oneIn(3) || g.frequency("mixed kinds") != never {
			g.kinds = append(g.kinds, pick(g, kinds...))
		}
	}
	if slices.Contains(g.kinds, Read) {
		g.kinds = append(g.kinds, Write)
	}
	g.ttls = subset(g, 20, second, second, second, 3*second, 10*second, 30*second)
	g.works = subset(g, 30, 0, millisecond, 50*millisecond, 300*millisecond, 700*millisecond, 2500*millisecond,
		2500*millisecond, 8*second)
	g.horizon = pick(g, 20*millisecond, 300*millisecond, second, 3*second, 3*second, 8*second)
}

func (g *generator) supports(op *operation) bool {
	return op.needs == "" || slices.Contains(g.target.Kinds, op.needs)
}

// frequency decides at the first call for a feature how often the program uses it.
func (g *generator) frequency(feature string) frequency {
	f, decided := g.features[feature]
	if !decided {
		f = pick(g, never, never, never, never, never, sometimes, sometimes, mostly)
		g.features[feature] = f
	}
	return f
}

// use reports whether to use a feature now.
func (g *generator) use(feature string) bool {
	switch g.frequency(feature) {
	case sometimes:
		return g.oneIn(3)
	case mostly:
		return !g.oneIn(5)
	}
	return false
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// grain keeps the times of a program readable, and lets some of them coincide.
const grain = 100 * microsecond

// upTo returns a time from 0 to limit.
func (g *generator) upTo(limit Duration) Duration {
	return Duration(g.Int64N(int64(limit/grain)+1)) * grain
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// subset returns about percent of the choices, and at least one.
func subset[T any](g *generator, percent int, choices ...T) []T {
	chosen := slices.DeleteFunc(slices.Clone(choices), func(T) bool { return g.IntN(100) >= percent })
	if len(chosen) == 0 {
		return []T{pick(g, choices...)}
	}
	return chosen
}
