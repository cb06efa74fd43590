package workload

import "slices"

// addDisturbances adds faults, and calls of the operations that disturb other callers. It treats all kinds alike.
func (g *generator) addDisturbances() {
	victims := slices.Clone(g.program.Steps)
	var sources []func()
	for _, kind := range g.target.Faults {
		sources = append(sources, func() { g.addFault(kind, pick(g, victims...)) })
	}
	for _, op := range operations {
		if op.disturbs && g.supports(op) {
			sources = append(sources, func() { g.addDisturbingStep(op, pick(g, victims...)) })
		}
	}
	sources = subset(g, 10, sources...)
	for range 1 + g.IntN(pick(g, 3, 10)) {
		pick(g, sources...)()
	}
	if g.oneIn(3) {
		g.addBackgroundFaults()
	}
}

// during returns a time at which something is likely to happen to victim.
func (g *generator) during(victim *Step) Duration {
	if g.oneIn(4) {
		return g.upTo(g.horizon + pick(g, 0, slices.Max(g.works)))
	}
	return victim.At + g.upTo(pick(g, 0, 8*g.program.Latency, victim.Work, victim.Timeout))
}

func (g *generator) addDisturbingStep(op *operation, victim *Step) {
	s := &Step{Do: op.name, At: g.during(victim), Process: victim.Process, Locks: []Lock{pick(g, victim.Locks...)}}
	op.generate(g, s)
	g.program.Steps = append(g.program.Steps, s)
}

func (g *generator) addFault(kind FaultKind, victim *Step) *Fault {
	f := &Fault{
		Do:            kind.Name,
		At:            g.during(victim),
		Process:       victim.Process,
		Server:        g.IntN(g.program.Servers),
		Name:          pick(g, victim.Locks...).Name,
		AfterRequests: pick(g, 0, 0, 0, 1, 2, 3),
		Amount:        pick(g, 5*millisecond, 30*millisecond, 600*millisecond, 3*second, 9*second, 25*second),
		Silent:        g.oneIn(2),
		Pick:          g.IntN(60),
	}
	if kind.Lasting {
		f.For = grain + g.upTo(pick(g, 10*g.program.Latency, second, 5*second, 35*second))
		f.Spared = pick(g, 0, 0, 50, 80)
		f.AllProcesses = g.oneIn(4)
		f.AllServers = g.oneIn(3)
	}
	g.program.Faults = append(g.program.Faults, f)
	return f
}

// addBackgroundFaults adds faults that hit a few messages of every link, throughout the program.
func (g *generator) addBackgroundFaults() {
	for _, kind := range g.target.Faults {
		if !kind.Lasting || !g.oneIn(4) {
			continue
		}
		f := g.addFault(kind, g.program.Steps[0])
		f.At = 0
		f.For = grain + g.upTo(2*(g.horizon+slices.Max(g.works)))
		f.Spared = pick(g, 75, 92, 98)
		f.AllProcesses = true
		f.AllServers = true
	}
}
