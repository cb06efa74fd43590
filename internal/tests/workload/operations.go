package workload

import "slices"

// operation is a part of the public API that steps can call.
type operation struct {
	name   string
	weight int  // how often the generator chooses it for an ordinary step
	needs  Kind // a kind that the backend must support, if any

	// generate sets the locks of a step, and adjusts what else the operation needs.
	generate func(*generator, *Step)
	// run makes the call, and returns its error.
	run func(*caller) error

	acquires bool // it acquires the locks of its step
	nests    bool // it can have nested steps, and be one
	endless  bool // it may run until its context ends, so it needs a timeout
	disturbs bool // the generator aims it at another step, like a fault
}

// operations lists all of them. It is set by init because nested steps make it refer to itself.
var operations []*operation

func init() {
	operations = []*operation{
		{name: "lock", weight: 6, generate: generateLock, run: runLock, acquires: true, nests: true},
		{name: "all", weight: 2, generate: generateAll, run: runAll, acquires: true, nests: true},
		{name: "striped", weight: 1, generate: generateStriped, run: runStriped, acquires: true, nests: true},
		{name: "once", weight: 2, needs: Once, generate: generateOnce, run: runOnce, acquires: true, nests: true},
		{name: "elect", weight: 1, needs: Leader, generate: generateElect, run: runElect, acquires: true, nests: true,
			endless: true},
		{name: "schedule", weight: 3, generate: generateSchedule, run: runSchedule, acquires: true, endless: true},
		{name: "turn", weight: 1, generate: generateTurn, run: runTurn, acquires: true},
		{name: "job", run: runJob},            // see watchJob
		{name: "pause-job", run: runPauseJob}, // see operateJob
		{name: "resume-job", run: runResumeJob},
		{name: "rerun-job", run: runRerunJob},
		{name: "delete-job", needs: Once, generate: generateDeleteJob, run: runDeleteJob, disturbs: true},
		{name: "delete-result", needs: Once, generate: generateDeleteResult, run: runDeleteResult, disturbs: true},
		{name: "inspect", generate: generateInspect, run: runInspect, disturbs: true},
		{name: "observe", needs: Leader, generate: generateObserve, run: runObserve, endless: true, disturbs: true},
		{name: "force-release", generate: generateForceRelease, run: runForceRelease, disturbs: true},
		{name: "resize", needs: Permits, generate: generateResize, run: runResize, disturbs: true},
		{name: "close", generate: generateClose, run: runClose, disturbs: true},
	}
}

// operationNamed returns nil if there is no such operation.
func operationNamed(name string) *operation {
	i := slices.IndexFunc(operations, func(op *operation) bool { return op.name == name })
	if i < 0 {
		return nil
	}
	return operations[i]
}
