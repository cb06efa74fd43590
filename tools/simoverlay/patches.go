package main

// patch replaces text that occurs exactly once in a file of the standard library.
type patch struct{ file, old, new string }

func after(file, anchor, text string) patch  { return patch{file, anchor, anchor + text} }
func before(file, anchor, text string) patch { return patch{file, anchor, text + anchor} }

// patches remove each source of randomness that a synctest bubble on one processor still has. What they call is in
// runtime.go.txt.
var patches = []patch{
	// The order of maps.
	before("runtime/rand.go", "\tglobalRand.state.Init(*seed)\n", "\tclear(seed[:])\n"),
	after("runtime/rand.go", "func rand() uint64 {\n", "\tif simulating() {\n\t\treturn sim.maps\n\t}\n"),

	// The choice among the ready cases of a select, and among timers that are due at the same instant.
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "simrand() % uint32(norder+1)"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = simrand()"},

	// If two cases of a select wait for one channel, an unstable sort by address decides which one wakes. Sort stably.
	before("runtime/select.go", "\t// lock all the channels involved in the select\n", `	for n, casei := range pollorder {
		i := n
		for ; i > 0 && scases[lockorder[i-1]].c.sortkey() > scases[casei].c.sortkey(); i-- {
			lockorder[i] = lockorder[i-1]
		}
		lockorder[i] = casei
	}
`),

	// Preemption depends on real time. The seed decides instead which goroutine runs next, and at which mutexes.
	after("runtime/proc.go", "func retake(now int64) uint32 {\n",
		"\tif simforbidsPreemption(now) {\n\t\treturn 0\n\t}\n"),
	{"runtime/proc.go", "if randomizeScheduler && next && randn(2) == 0 {", "if next && simshuffles(gp) {"},
	after("sync/mutex.go", "\tisync \"internal/sync\"\n", "\t\"internal/runtime/sys\"\n\t\"runtime\"\n"),
	before("sync/mutex.go", "\tm.mu.Lock()\n", "\truntime.SimYield(sys.GetCallerPC())\n"),
	after("sync/mutex.go", "\tm.mu.Unlock()\n", "\truntime.SimYield(sys.GetCallerPC())\n"),

	// A processor queues 256 goroutines. Further ones go to the global queue, which it polls by a counter that earlier
	// runs have advanced. Make the global queue a continuation of the local one.
	{"runtime/proc.go", "if pp.schedtick%61 == 0 &&", "if !sim.on && pp.schedtick%61 == 0 &&"},
	after("runtime/proc.go", "\t\tgp = oldnext.ptr()\n\t}\n", "\tif simoverflows(pp) {\n\t\tsimqueue(gp)\n\t\treturn\n\t}\n"),

	// A mutex changes its mode when a goroutine has waited for a millisecond of real time.
	after("runtime/sema.go", "func internal_sync_nanotime() int64 {\n", "\tif sim.on {\n\t\treturn 1\n\t}\n"),

	// The top-level functions of math/rand/v2.
	after("math/rand/v2/rand.go", "\t\"math/bits\"\n", "\t\"runtime\"\n"),
	{"math/rand/v2/rand.go", "return runtime_rand()", "return runtime.SimRand()"},

	// A context cancels its children in the order of their addresses. Use the order of their creation.
	{"context/context.go", "children map[canceler]struct{} //", "created int\n\tchildren map[canceler]int //"},
	{"context/context.go", "make(map[canceler]struct{})", "make(map[canceler]int)"},
	{"context/context.go", "p.children[child] = struct{}{}", "p.created++\n\t\t\tp.children[child] = p.created"},
	{"context/context.go", "\tfor child := range c.children {\n", `	ordered := make([]canceler, len(c.children))
	n := 0
	for child, created := range c.children {
		i := n
		for ; i > 0 && c.children[ordered[i-1]] > created; i-- {
			ordered[i] = ordered[i-1]
		}
		ordered[i] = child
		n++
	}
	for _, child := range ordered {
`},
}
