package differential

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/pawl-lock/pawl/driver"
)

// Program is a sequence of operations on one name. A step that does not apply, such as a release before any grant or an
// operation that the driver does not support, does nothing. So any part of a program is a program.
type Program []Step

// Step is one operation with its arguments. Each operation uses some of the fields.
type Step struct {
	Op      string      `json:"op"`
	Driver  int         `json:"driver,omitempty"` // index in Backend.Drivers
	Pick    int         `json:"pick,omitempty"`   // chooses one of the earlier requests to which the operation applies
	Kind    driver.Kind `json:"kind,omitempty"`
	Permits int         `json:"permits,omitempty"`
	Limit   int         `json:"limit,omitempty"`
	Tokens  int         `json:"tokens,omitempty"` // how many are reserved, used or skipped
	Wait    bool        `json:"wait,omitempty"`
	Keep    bool        `json:"keep,omitempty"` // a release leaves a minimum hold or a result
	ByID    bool        `json:"byID,omitempty"` // a release names no token
}

// String returns p as one line that Parse reads.
func (p Program) String() string {
	text, _ := json.Marshal([]Step(p)) // no field can fail
	return string(text)
}

// Parse reads what Program.String has written.
func Parse(text string) (Program, error) {
	var p Program
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return nil, fmt.Errorf("differential: a program is a JSON array of steps: %w", err)
	}
	return p, p.check()
}

func (p Program) check() error {
	for i, s := range p {
		switch {
		case operationOf(s.Op) == nil:
			return fmt.Errorf("differential: step %d: there is no operation %q", i+1, s.Op)
		case s.Driver != 0 && s.Driver != 1:
			return fmt.Errorf("differential: step %d: the driver is 0 or 1, not %d", i+1, s.Driver)
		case min(s.Pick, s.Permits, s.Limit, s.Tokens) < 0:
			return fmt.Errorf("differential: step %d: no number may be negative", i+1)
		}
	}
	return nil
}

const programSteps = 25

// Generate returns the program of a seed for a backend that supports the given kinds, at least one. Each seed uses only
// some kinds and features, so that those meet often.
func Generate(seed uint64, kinds []driver.Kind) Program {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	families := []driver.Kind{kinds[seed%uint64(len(kinds))].Family()} // consecutive seeds cover all kinds
	if g.oneIn(3) {
		families = append(families, oneOf(g, kinds...).Family())
	}
	for _, k := range kinds {
		if slices.Contains(families, k.Family()) {
			g.kinds = append(g.kinds, k)
		}
	}
	g.waits = g.oneIn(2)
	g.keeps = g.oneIn(2)
	g.limits = g.oneIn(2)
	var choices []*operation
	for i := range operations {
		op := &operations[i]
		if op.weight > 1 || g.oneIn(2) {
			choices = append(choices, slices.Repeat([]*operation{op}, op.weight)...)
		}
	}
	var p Program
	for range programSteps {
		op := oneOf(g, choices...)
		s := op.draw(g)
		s.Op = op.name
		if op.needs == 0 || slices.Contains(kinds, op.needs) {
			p = append(p, s)
		}
	}
	return p
}

// generator has the choices that hold for a whole program.
type generator struct {
	*rand.Rand
	kinds  []driver.Kind
	waits  bool // requests may wait
	keeps  bool // releases may leave a minimum hold or a result
	limits bool // requests disagree about the limit of a semaphore
}

func oneOf[T any](g *generator, xs ...T) T { return xs[g.IntN(len(xs))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }
func (g *generator) driver() int      { return g.IntN(2) }
func (g *generator) pick() int        { return g.IntN(12) }

// tokens returns a number of tokens. A clock in microseconds needs a minute to pass the largest.
func (g *generator) tokens() int { return oneOf(g, 1, 1, 5, 60_000_000) }

func (g *generator) limit() int {
	if g.limits {
		return 1 + g.IntN(4)
	}
	return 3
}
