package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
)

// Run measures all cases, in order, each with all clients beside each other. A client that fails has its error in its
// Result, and the others go on. When ctx ends, what was done until then is returned, with the cause.
func (p *Plan) Run(ctx context.Context) ([]Result, error) {
	runID := strings.ToLower(rand.Text()[:6])
	unreachable := p.reach(ctx)

	var results []Result
	for _, benchCase := range p.Cases {
		entrants := p.entrants(ctx, benchCase, unreachable)
		p.runRounds(ctx, runID, benchCase, entrants)

		for position, e := range entrants {
			backend, client := e.target.Backend, e.target.Client

			// Profiles are recorded in extra passes, which do not count towards the result.
			if p.Profile != "" && benchCase.Kind == Cycles && e.err == nil && ctx.Err() == nil {
				p.progress("%s: profiles of %s, %s", benchCase.Name, backend, client)
				base := filepath.Join(p.Profile, fileName(benchCase.Name+"."+backend+"."+client))
				for pass, blockProfile := range []bool{false, true} {
					e.key = fmt.Sprintf("bench:%s:%s:profile:%d:%d", runID, benchCase.Name, position, pass)
					if _, err := e.cycles(ctx, base, blockProfile); err != nil {
						p.note("%s: %s, %s: no profile: %v", benchCase.Name, backend, client, err)
					}
				}
			}
			e.count.close()

			result := Result{Case: benchCase.Name, Backend: backend, Client: client, Goroutines: benchCase.Goroutines,
				Processes: benchCase.Processes}
			result.fill(e.rounds)
			if e.err != nil && !errors.Is(e.err, ErrNone) {
				result.Error = e.err.Error()
			}
			if len(e.rounds) > 0 || result.Error != "" {
				results = append(results, result)
			}
		}

		if ctx.Err() != nil {
			return results, context.Cause(ctx)
		}
	}
	return results, nil
}

// entrant is one client in one case, with its results so far.
type entrant struct {
	runner
	rounds []sample
	err    error
}

// entrants returns the clients that take part in benchCase. unreachable has the errors of those that cannot connect.
func (p *Plan) entrants(ctx context.Context, benchCase Case, unreachable map[[2]string]error) []*entrant {
	var entrants []*entrant
	for _, target := range p.Targets {
		if !slices.Contains(target.Skip, benchCase.Name) {
			entrants = append(entrants, &entrant{runner: runner{Plan: p, target: target, benchCase: benchCase}})
		}
	}

	for _, e := range entrants {
		if e.err = unreachable[targetKey(e.target)]; e.err != nil {
			e.count = uncounted{}
			continue
		}
		var err error
		if e.count, err = newCounter(ctx, e.target, p.Timeout); err != nil {
			p.note("%s: its counters cannot be read, so commands are not counted: %v", e.target.Backend, err)
			e.count = uncounted{}
		}
	}
	return entrants
}

// runRounds measures all rounds of benchCase, with the clients interleaved. runID makes the keys of this run unique.
func (p *Plan) runRounds(ctx context.Context, runID string, benchCase Case, entrants []*entrant) {
	for round := range p.Rounds {
		// Rotate the clients, so that one's leftovers do not always slow down the same other one.
		for i := range entrants {
			position := (i + round) % len(entrants)
			e := entrants[position]
			if e.err != nil || ctx.Err() != nil {
				continue
			}

			p.progress("%s, round %d of %d: %s, %s", benchCase.Name, round+1, p.Rounds, e.target.Backend, e.target.Client)
			// A key of its own for each round: a client may never release what a canceled request acquired.
			e.key = fmt.Sprintf("bench:%s:%s:%d:%d", runID, benchCase.Name, position, round)
			s, err := e.measure(ctx)
			switch {
			case ctx.Err() != nil:
			case err != nil:
				e.err = err
				if !errors.Is(err, ErrNone) {
					p.note("%s: %s, %s: failed: %v", benchCase.Name, e.target.Backend, e.target.Client, err)
				}
			default:
				e.rounds = append(e.rounds, s)
			}
		}
	}
}

// fileName is text with a "-" for each character that some system does not allow in a file's name, or that a shell
// would split at.
func fileName(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("._-+@=", r) {
			return r
		}
		return '-'
	}, text)
}

// reach connects once for each target, and reports which cannot be used.
func (p *Plan) reach(ctx context.Context) map[[2]string]error {
	unreachable := map[[2]string]error{}
	for _, target := range p.Targets {
		p.progress("connect: %s, %s", target.Backend, target.Client)
		benchCase := Case{Name: "reach", Kind: Cycles, Goroutines: 1, Processes: 1, Own: true}
		if len(p.Cases) > 0 {
			benchCase.TTL = p.Cases[0].TTL
		}
		w, err := p.start(ctx, target, benchCase, "bench:reach")
		if err == nil {
			w.end()
			continue
		}
		if ctx.Err() == nil && !errors.Is(err, ErrNone) {
			unreachable[targetKey(target)] = fmt.Errorf("cannot be used: %w", err)
			p.note("%s, %s cannot be used: %v", target.Backend, target.Client, err)
		}
	}
	return unreachable
}

func targetKey(target Target) [2]string { return [2]string{target.Client, target.URL} }

func (p *Plan) progress(format string, args ...any) {
	if p.Progress != nil {
		p.Progress(fmt.Sprintf(format, args...))
	}
}

func (p *Plan) note(format string, args ...any) {
	if p.Note != nil {
		p.Note(fmt.Sprintf(format, args...))
	}
}
