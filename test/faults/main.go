// Faults injects faults into real servers, networks and client processes under load, and checks the recorded history
// against the table of guarantees (docs/reference/guarantees.md).
//
//	go run ./test/faults -backend redis,etcd -faults "client killed,server restarted" -seed 7 -duration 10s
//
// A trial is one backend with one or two kinds of fault. Its four client processes use different client libraries,
// and run many programs of package workload side by side (programs.go). Each writes a journal, and the checks in
// check.go are applied to the merged journals. docs/internals/torture.md says how to extend it.
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// clientEnv holds the job of a client process. If it is set, the program runs as that client.
const clientEnv = "PAWL_FAULTS_CLIENT"

func main() {
	var err error
	if text := os.Getenv(clientEnv); text != "" {
		err = runClient(text)
	} else {
		err = run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "faults:", err)
		os.Exit(1)
	}
}

func run() error {
	var (
		backendList = flag.String("backend", "", "comma-separated backends (default all)")
		faultList   = flag.String("faults", "",
			"comma-separated faults; a+b injects two at a time (default all, one at a time)")
		seed     = flag.Uint64("seed", uint64(time.Now().UnixNano()%1e6), "seed of the plan")
		length   = flag.Duration("duration", 10*time.Second, "duration of the load in each trial")
		pairs    = flag.Int("pairs", 0, "additional trials for each backend, each with a random pair of faults")
		planFile = flag.String("plan", "", "run the plan in this file instead of a new one")
		out      = flag.String("out", "", "directory for the plan, timelines and failed histories (default temporary)")
		table    = flag.String("table", "", "replace the table of guarantees in this file, and the list in ../internals/torture.md")
		parallel = flag.Int("parallel", 2, "how many backends are tested at a time")
	)
	flag.StringVar(backendList, "store", "", "same as -backend")
	flag.IntVar(parallel, "beside", 2, "same as -parallel")
	flag.Parse()
	if flag.NArg() > 0 || *parallel < 1 || *length <= 0 {
		return fmt.Errorf("-parallel and -duration must be positive, and there are no arguments")
	}
	var plan []trial
	var err error
	if *planFile != "" {
		plan, err = readPlan(*planFile)
	} else {
		fmt.Println("seed", *seed)
		plan, err = newPlan(*backendList, *faultList, *pairs, *seed, *length)
	}
	if err != nil {
		return err
	}
	if len(plan) == 0 {
		return fmt.Errorf("none of these faults applies to these backends")
	}
	if *out == "" {
		if *out, err = os.MkdirTemp("", "pawl-faults-"); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(*out, 0o755); err != nil {
		return err
	}
	if err := writePlan(filepath.Join(*out, "plan.json"), plan); err != nil {
		return err
	}
	var commit string
	if *table != "" {
		commit, err = currentCommit()
		if err != nil {
			return err
		}
		fmt.Println("commit", commit)
	}
	results, err := runPlan(plan, *out, *parallel)
	if err != nil {
		return err
	}
	fmt.Println(summary(results))
	if *table != "" {
		if err := writeTable(*table, commit, results); err != nil {
			return err
		}
	}
	if failed := slices.DeleteFunc(results, result.passed); len(failed) > 0 {
		return fmt.Errorf("%d of %d trials failed: see %s", len(failed), len(plan), *out)
	}
	return nil
}
