// Faults breaks real servers and the programs that lock with them, under load, and holds what it sees against the table
// of guarantees (docs/guarantees.md).
//
//	go run ./test/faults -store redis,etcd -faults "client killed,server restarted" -seed 7 -duration 10s
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// clientEnv tells a process that it is a client, and which one.
const clientEnv = "PAWL_FAULTS_CLIENT"

func main() {
	err := error(nil)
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
		storeList = flag.String("store", "", "stores, with commas between them; default: all")
		faultList = flag.String("faults", "",
			"faults, with commas between them; a+b are two at a time; default: all, one at a time")
		seed     = flag.Uint64("seed", uint64(time.Now().UnixNano()%1e6), "what the plan is made of")
		length   = flag.Duration("duration", 10*time.Second, "how long the load of each trial goes on")
		pairs    = flag.Int("pairs", 0, "beside all that, so many random pairs of faults for each store")
		planFile = flag.String("plan", "", "do what this file says, instead of a new plan")
		out      = flag.String("out", "", "folder for plan, pictures and bad histories; default: a new temporary one")
		table    = flag.String("table", "", "write what was seen into the table of this page")
		beside   = flag.Int("beside", 2, "how many stores are tried at a time")
	)
	flag.Parse()
	if *out == "" {
		dir, err := os.MkdirTemp("", "pawl-faults-")
		if err != nil {
			return err
		}
		*out = dir
	}
	var plan []trial
	var err error
	if *planFile != "" {
		plan, err = readPlan(*planFile)
	} else {
		plan, err = newPlan(*storeList, *faultList, *pairs, *seed, *length)
	}
	if err != nil {
		return err
	}
	if err := os.MkdirAll(*out, 0o755); err != nil {
		return err
	}
	if err := writePlan(filepath.Join(*out, "plan.json"), plan); err != nil {
		return err
	}
	results, err := runPlan(plan, *out, *beside)
	if err != nil {
		return err
	}
	sum := summary(results)
	fmt.Println(sum)
	if *table != "" {
		if err := writeTable(*table, sum, *storeList+*faultList+*planFile == "", results); err != nil {
			return err
		}
	}
	if bad := slices.DeleteFunc(results, result.good); len(bad) > 0 {
		return fmt.Errorf("%d of %d trials have findings: see %s", len(bad), len(plan), *out)
	}
	return nil
}
