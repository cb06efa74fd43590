// Peer is a user's program that the compatibility check builds against each release and against the working tree. It
// uses the public API only. It reads one JSON request per line from standard input and writes one response for each.
//
// The files api_COMMIT.go hold the calls that differ between releases; releases_test.go says which of them a build includes.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
)

// request and response are mirrored in peer_test.go.
type request struct {
	Op, Kind, Name, Value string
	Permits               int
	Token                 int64
	Wait, TTL, MinHold    time.Duration
	Lease                 int  // the handle that an earlier response returned
	Background            bool // respond at once; the op "result" returns the outcome
}

type response struct {
	Status string // "ok", "held", "mismatch", "stale", "unsupported", "pending" or "error"
	Error  string
	Lease  int
	Token  int64
	Value  string
	Ran    bool
	Info   pawl.Info
}

var ops = map[string]func(context.Context, request) (response, error){
	"open": open, "lock": lock, "unlock": unlock, "check": check, "detach": detach, "attach": attach,
	"inspect": inspect, "list": list, "leader": leader, "force-release": forceRelease, "raise": raise, "contend": contend,
	"contend-names": contendNames,
	"once":          once, "tick": tick, "cron": cronTick,
	"open-guard": openGuard, "claim": claim, "fenced": fenced, "once-in-tx": onceInTx, "serve": serve,
}

func main() {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	background := make(chan response, 1)
	for {
		var q request
		if in.Decode(&q) != nil {
			return
		}
		r := response{Status: "pending"}
		switch {
		case q.Op == "result":
			select {
			case r = <-background:
			case <-time.After(q.Wait):
			}
		case q.Background:
			go func() { background <- handle(q) }()
		default:
			r = handle(q)
		}
		if err := out.Encode(r); err != nil {
			log.Fatal(err)
		}
	}
}

func handle(q request) response {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	r, err := ops[q.Op](ctx, q)
	switch {
	case err == nil:
		r.Status = "ok"
		return r
	case errors.Is(err, errors.ErrUnsupported):
		r.Status = "unsupported"
	case errors.Is(err, pawl.ErrMismatch):
		r.Status = "mismatch"
	case errors.Is(err, pawl.ErrHeld):
		r.Status = "held"
	case errors.Is(err, fence.ErrStale):
		r.Status = "stale"
	default:
		r.Status = "error"
	}
	r.Error = err.Error()
	return r
}
