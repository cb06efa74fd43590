package loadtest

import (
	"context"
	"fmt"
	"runtime/pprof"
	"strings"
)

// Runs in real time share a process. A profiler label, which a goroutine passes on to those that it starts, tells whose
// goroutine it is.

const labelKey = "loadtest"

func withLabel(label string, f func()) {
	pprof.Do(context.Background(), pprof.Labels(labelKey, label), func(context.Context) { f() })
}

// goroutines counts the goroutines that have the label, and those that have none, such as the ones that a timer started.
func goroutines(label string) (own, unlabelled int) {
	var profile strings.Builder
	pprof.Lookup("goroutine").WriteTo(&profile, 1)
	_, stacks, _ := strings.Cut(profile.String(), "\n")
	for stack := range strings.SplitSeq(stacks, "\n\n") { // "3 @ 0x…", its labels if any, and its frames
		var n int
		fmt.Sscanf(stack, "%d @", &n)
		switch {
		case strings.Contains(stack, label):
			own += n
		case !strings.Contains(stack, `"`+labelKey+`":`):
			unlabelled += n
		}
	}
	return own, unlabelled
}
