package drivertest

import (
	"context"
	"os"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/differential"
)

// The programs have the seeds 1, 2, 3 and so on. In real time a backend runs as many as it can in differentialTime,
// within these bounds. The minimum covers every kind.
const (
	minPrograms, maxPrograms = 7, 28
	programsInFakeTime       = 60
	differentialTime         = time.Second
	shrinkTime               = 20 * time.Second
)

// Environment variables that replace the usual programs.
const (
	replayVariable = "PAWL_DIFFERENTIAL_PROGRAM" // one program, as a failure prints it
	seedsVariable  = "PAWL_DIFFERENTIAL_SEEDS"   // this many, however long they take
)

var differentialRules = []Rule{
	{
		Name: "random operations",
		Sentence: "Any sequence of operations gets the responses that the contract implies, whichever kinds, limits " +
			"and processes it mixes.",
		check: func(c *run) {
			d1, d2 := c.pair()
			b := differential.Backend{Drivers: [2]driver.Driver{d1, d2}, Prefix: "drivertest-", TTL: c.longTTL()}
			if text := os.Getenv(replayVariable); text != "" {
				p, err := differential.Parse(text)
				if err != nil {
					c.failf("%s: %v", replayVariable, err)
				}
				c.mustMatchModel(b, p, "the replayed program")
				return
			}
			least, most := c.programCount()
			began := time.Now()
			for seed := 1; seed <= least || seed <= most && time.Since(began) < differentialTime; seed++ {
				c.mustMatchModel(b, differential.Generate(uint64(seed), c.h.Kinds), "seed "+strconv.Itoa(seed))
			}
		},
	},
}

// programCount returns how many programs run at least and at most.
func (c *run) programCount() (least, most int) {
	c.tb.Helper()
	if text := os.Getenv(seedsVariable); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			c.failf("%s is a number of programs, at least 1, and not %q", seedsVariable, text)
		}
		return n, n
	}
	if c.fakeTime() {
		return programsInFakeTime, programsInFakeTime
	}
	return minPrograms, maxPrograms
}

// mustMatchModel fails the case if the backend's responses to p differ from the model's.
func (c *run) mustMatchModel(b differential.Backend, p differential.Program, what string) {
	c.tb.Helper()
	d, err := b.Check(context.Background(), p) // each step has a timeout
	if err != nil {
		c.failf("%s: %v", what, err)
	}
	if d == nil {
		return
	}
	fail := c.failf
	if d.Violation { // Check has ruled out an expiry.
		fail = c.violatedf
	}
	ctx, cancel := context.WithTimeout(context.Background(), shrinkTime)
	defer cancel()
	d = b.Shrink(ctx, d)
	fail("%s: %v\n\tto replay it, run this test with %s='%v'", what, d, replayVariable, d.Program)
}
