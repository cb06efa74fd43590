package workload

import (
	"maps"
	"slices"
)

const (
	maxDepth       = 3  // of nested steps
	maxCopiedSteps = 12 // a program with more steps gets no further copies
)

// step draws a call of op. ancestors are the steps that it is nested in, the outermost first.
func (g *generator) step(op *operation, ancestors []*Step) *Step {
	s := &Step{
		Do:          op.name,
		At:          g.upTo(g.horizon),
		Process:     g.IntN(g.program.Processes),
		Try:         g.use("try"),
		Callback:    g.use("callback"),
		Work:        pick(g, g.works...),
		IgnoresLoss: g.use("ignore loss"),
		Fails:       g.use("fail"),
	}
	g.drawOptions(s)
	g.drawContext(s)
	if len(ancestors) == 0 && s.Work < second {
		g.drawRepetition(s)
	}
	op.generate(g, s)
	if len(ancestors) > 0 {
		g.placeInside(s, ancestors[len(ancestors)-1])
	}
	if op.nests && len(ancestors) < maxDepth {
		g.addNested(s, append(slices.Clip(ancestors), s))
	}
	return s
}

func (g *generator) drawOptions(s *Step) {
	s.TTL = pick(g, g.ttls...)
	s.NoKeepalive = g.use("no keepalive") && g.oneIn(2)
	s.NoReentry = g.use("no re-entry") && g.oneIn(2)
	if g.use("wait") {
		s.Wait = pick(g, 5*millisecond, 700*millisecond, 5*second)
	}
	if g.use("minimum hold") {
		s.MinHold = pick(g, 100*millisecond, 2*second)
	}
	if g.use("maximum hold") {
		s.MaxHold = s.MinHold + pick(g, 30*millisecond, 2*second)
	}
	if g.use("linger") {
		s.Linger = pick(g, 20*millisecond, second)
	}
	if g.use("span") {
		s.Span = pick(g, 1, 2, 3)
	}
}

func (g *generator) drawContext(s *Step) {
	if g.use("timeout") {
		s.Timeout = grain + g.upTo(pick(g, 4*g.program.Latency, 300*millisecond, 5*second))
	}
	if g.use("cancel during a request") {
		s.AfterRequests = 1 + g.IntN(pick(g, 3, 12))
	}
	if g.use("cause") {
		s.Cause = g.cause()
	}
}

func (g *generator) cause() string { return pick(g, slices.Sorted(maps.Keys(causes))...) }

func (g *generator) drawRepetition(s *Step) {
	if g.use("callers") {
		s.MoreCallers = 1 + g.IntN(3)
	}
	if g.use("rounds") {
		s.MoreRounds = 1 + g.IntN(3)
	}
}

// copyToOtherProcesses makes all processes make the call of s at the same instant, like the replicas of a service.
func (g *generator) copyToOtherProcesses(s *Step) {
	for process := range g.program.Processes {
		if process != s.Process {
			same := *s
			same.Process = process
			g.program.Steps = append(g.program.Steps, &same)
		}
	}
}

// addLockstep makes all processes repeat one call at the same instants, with pauses in which its locks become free. A
// race that needs three callers is rare otherwise, and any other call nearby would excuse its result.
func (g *generator) addLockstep() {
	g.program.Processes = max(g.program.Processes, pick(g, 2, 3, 4))
	g.features["try"] = pick(g, never, mostly)
	op := pick(g, g.operations...)
	s := g.step(op, nil)
	if !op.endless && len(s.Nested) == 0 {
		s.MoreCallers = 7
		s.MoreRounds = 0
		s.Interval = s.Work + 100*g.program.Latency + pick(g, 0, second)
	}
	g.program.Steps = append(g.program.Steps, s)
	g.copyToOtherProcesses(s)
}

// addInterruptions makes two processes repeat one call at the same instants, and cancels that of the first during each
// of its first requests in turn. The second shows what an interrupted call leaves behind.
func (g *generator) addInterruptions() {
	g.program.Processes = max(g.program.Processes, 2)
	op := pick(g, g.operations...)
	model := g.step(op, nil)
	model.MoreCallers = 0
	model.MoreRounds = 0
	model.AfterRequests = 0
	model.Nested = nil
	pause := min(model.Work, second) + 100*g.program.Latency + pick(g, 0, second)
	requests := 4
	if op.endless { // It also sends requests before and after an acquisition.
		requests = 12
		pause += model.Timeout // Calls that overlap would count each other's requests.
	}
	for i := range max(8, requests) {
		interrupted, rival := *model, *model
		interrupted.Process = 0
		interrupted.AfterRequests = 1 + i%requests
		interrupted.Cause = g.cause()
		rival.Process = 1
		g.program.Steps = append(g.program.Steps, &interrupted, &rival)
		model.At += pause
	}
}

// addAsyncUnlock sets that option in some steps. It may add a caller that tries a lock again as soon as it has unlocked
// it. That lock has a name of its own, since any other caller would excuse a refusal.
func (g *generator) addAsyncUnlock() {
	const feature = "async unlock"
	for _, s := range flatten(g.program.Steps) {
		s.AsyncUnlock = g.use(feature)
	}
	if !g.use(feature) {
		return
	}

	lock := g.lock()
	lock.Name = privateName
	g.program.Steps = append(g.program.Steps, &Step{Do: "lock", At: g.upTo(g.horizon), Process: g.IntN(g.program.Processes),
		Locks: []Lock{lock}, TTL: pick(g, g.ttls...), Try: true, Callback: g.oneIn(2), AsyncUnlock: true, MoreRounds: 3})
}

// lock draws a lock of one of the program's kinds.
func (g *generator) lock() Lock { return g.lockOf(pick(g, g.kinds...)) }

func (g *generator) lockOf(kind Kind) Lock {
	l := Lock{Kind: kind, Name: usualName[kind]}
	if g.use("mixed kinds") {
		l.Name = mutexName
	}
	if kind == Permits {
		l.Limit = 2
		if g.use("other limits") {
			l.Limit = pick(g, 1, 3, 4)
		}
		l.Weight = min(pick(g, 1, 1, 1, 2, 3), l.Limit)
	}
	return l
}

func (g *generator) addNested(s *Step, ancestors []*Step) {
	for len(s.Nested) < 3 && g.nestable > 0 && g.use("nesting") && !g.oneIn(4) {
		g.nestable--
		op := operationNamed("lock")
		if other := pick(g, operations...); other.nests && g.supports(other) && g.use("nest anything") {
			op = other
		}
		s.Nested = append(s.Nested, g.step(op, ancestors))
	}
	if len(s.Nested) > 0 {
		s.UnlockEarly = g.use("unlock early")
		s.MoreCallers = min(s.MoreCallers, 1)
		s.MoreRounds = min(s.MoreRounds, 1)
		s.Detach = false
	}
}

// placeInside adapts s to the step that it is nested in. It usually makes s re-enter a lock of that step.
func (g *generator) placeInside(s, parent *Step) {
	s.At = g.upTo(pick(g, 0, parent.Work))
	s.Process = 0 // it runs in the process of its parent
	s.WithoutCancel = g.use("without cancel")
	s.Detach = false
	outer := pick(g, parent.Locks...)
	if s.Do != "lock" || outer.Kind == Once || g.use("nest anything") {
		return
	}
	if outer.Kind == Write && g.oneIn(2) {
		outer.Kind = Read
	}
	s.Locks = []Lock{outer}
}

// addArrivals adds callers that arrive at a fixed rate, often a higher one than a lock can serve, and leave after many
// round trips, at a deadline or by a cancellation. It scales all times with the latency.
func (g *generator) addArrivals() {
	op := pick(g, g.operations...)
	if !op.nests || op.endless {
		op = operationNamed("lock")
	}
	g.program.Latency = pick(g, 5*millisecond, 20*millisecond, 20*millisecond)
	latency := g.program.Latency
	model := Step{
		Do:          op.name,
		At:          g.upTo(g.horizon),
		Callback:    g.oneIn(2),
		TTL:         pick(g, 10*second, 30*second),
		Timeout:     latency * pick[Duration](g, 30, 60),
		Cause:       pick(g, "", "canceled"),
		Work:        pick(g, 0, millisecond, latency),
		Span:        pick(g, 0, 0, 1),
		MoreCallers: pick(g, 15, 100, 300),
		Interval:    latency * pick[Duration](g, 0, 1, 1, 2, 8) / 2,
	}
	if model.Interval == 0 { // a burst, which needs more time
		model.MoreCallers = pick(g, 3, 7, 15)
		model.MoreRounds = pick(g, 0, 3)
		model.Timeout = 0
		if g.oneIn(3) { // one caller in a loop, who has nobody to hand off to
			model.MoreCallers = 0
			model.MoreRounds = 60
		}
	}
	for process := range 1 + g.IntN(g.program.Processes) {
		s := model
		s.Process = process
		op.generate(g, &s)
		s.Detach = false
		g.program.Steps = append(g.program.Steps, &s)
	}
}
