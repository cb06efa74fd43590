package run

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
)

// request is what pawl run and pawl acquire share: which lock to acquire, and how long to wait for it.
type request struct {
	g        *cmdkit.Globals
	target   cmdkit.Target
	name     string
	detached bool // the hold is to outlive this process

	nonblock, skip bool
	wait           time.Duration
	waitSet        bool // -w was given
	conflict       int
	conflictSet    bool // -E was given
	shared         bool
	exclusive      bool
	permits        int
	fair           bool
	ttl            time.Duration
	reason         string

	waitUsed time.Duration // the part of wait that an unreachable backend or an earlier acquisition has taken
	requeued bool          // there was such an acquisition, so wait bounds every request
}

// addFlags defines the flags that both commands have, in the order of their help.
func (r *request) addFlags(f *pflag.FlagSet) {
	f.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(flockFlags[name], name))
	})
	f.SortFlags = false
	f.BoolVarP(&r.nonblock, "nonblock", "n", false, "fail at once if the lock is held")
	f.VarP((*console.Duration)(&r.wait), "wait", "w",
		"wait at most this long for a holder or an unreachable backend; 0 is -n\n"+
			"(default: forever for a holder, and not for the backend); also --timeout")
	f.IntVarP(&r.conflict, "conflict-exit-code", "E", exit.Conflict, "exit `code` if the lock is held")
	f.BoolVarP(&r.exclusive, "exclusive", "x", false,
		"exclusive, like the default, but stored as the write side of a read-write lock")
	f.BoolVarP(&r.exclusive, "write", "e", false, "the same as -x")
	f.MarkHidden("write") // flock has -e
	f.BoolVarP(&r.shared, "shared", "s", false, "share the lock with other -s runs")
	f.IntVarP(&r.permits, "permits", "p", 0, "acquire one of `N` permits of a semaphore (see also: pawl resize)")
	f.BoolVar(&r.fair, "fair", false, "first come, first served, if all users of NAME pass it")
	f.StringVar(&r.reason, "reason", "", "store `TEXT` with the lock, for those who inspect it")
}

// flockFlags maps flock(1)'s other names for flags to ours.
var flockFlags = map[string]string{"timeout": "wait", "nb": "nonblock", "nonblocking": "nonblock"}

// maxReason is the longest note that every backend stores whole.
const maxReason = 1024

// checkFlags checks the flags of addFlags, once c has parsed them.
func (r *request) checkFlags(c *cobra.Command) error {
	modes := 0
	for _, on := range []bool{r.shared, r.exclusive, r.permits != 0, r.fair} {
		if on {
			modes++
		}
	}
	switch {
	case modes > 1:
		return exit.Usagef("%s: -s, -x, --permits and --fair exclude each other: choose one", c.Name())
	case c.Flags().Changed("permits") && r.permits < 1:
		return exit.Usagef("%s: --permits is %d: it must be at least 1; omit it for an exclusive lock", c.Name(), r.permits)
	case r.nonblock && r.wait > 0:
		return exit.Usagef("%s: -n does not wait, but -w %s does: choose one", c.Name(), console.Short(r.wait))
	case r.conflict < 0 || r.conflict > 255:
		return exit.Usagef("%s: --conflict-exit-code is %d: it must be 0 to 255", c.Name(), r.conflict)
	case len(r.reason) > maxReason:
		return exit.Usagef("%s: --reason has %d bytes; the limit is %d", c.Name(), len(r.reason), maxReason)
	}
	r.conflictSet = c.Flags().Changed("conflict-exit-code")
	r.waitSet = c.Flags().Changed("wait")
	if r.waitSet && r.wait == 0 {
		r.nonblock = true
	}
	return nil
}
