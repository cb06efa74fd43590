// Package broken tests the conformance suite: for every rule of package drivertest it has drivers that violate the rule
// the way real lock libraries do, and whose run must fail. A rule that no driver can fail proves nothing.
//
// The drivers are memlock with one thing changed, and run in fake time.
package broken

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/memlock"
)

// Mutant is a driver that breaks a rule.
type Mutant struct {
	Rule  string // as drivertest.Rule.String returns it
	Fault string // what the driver does wrong

	polls bool
	hooks func() hooks // called once per backend, whose drivers may share the hooks' state
}

// Mutants lists all of them.
func Mutants() []Mutant {
	var all []Mutant
	for _, area := range [][]Mutant{
		exclusionMutants, tokenMutants, renewalMutants, releaseMutants, waitingMutants, cancellationMutants,
		unknownMutants, readWriteMutants, fairMutants, semaphoreMutants, nameMutants, inspectMutants, onceMutants,
		resultMutants, leaderMutants, attachMutants, raiseMutants, deathMutants, closeMutants, secretMutants,
		differentialMutants,
	} {
		all = append(all, area...)
	}
	return all
}

// Harness opens the mutant. Drivers opened with the same t share a backend.
func (m Mutant) Harness() drivertest.Harness {
	h := harness(m.hooks)
	h.Polls = m.polls
	return h
}

// Sound returns the harness of the same driver without a fault, which passes every rule.
func Sound() drivertest.Harness { return harness(func() hooks { return hooks{} }) }

func harness(mk func() hooks) drivertest.Harness {
	var backends sync.Map // of *backend, by case
	of := func(t testing.TB) *backend {
		s, had := backends.LoadOrStore(t, &backend{Driver: memlock.New(), hooks: mk()})
		if !had {
			t.Cleanup(func() { backends.Delete(t) })
		}
		return s.(*backend)
	}
	return drivertest.Harness{
		Open: func(t testing.TB) driver.Driver { return of(t).open() },
		Kinds: []driver.Kind{
			driver.Exclusive, driver.Fair, driver.Read, driver.Write, driver.Permits, driver.Leader, driver.Once,
		},
		Bubble:      synctest.Test,
		WriterFirst: true,
		Lost:        true,
		Wanted:      true,
		Delete:      func(t testing.TB, name string) { of(t).Expire(name) },
		Secrets:     []string{password},
		Denied: func(t testing.TB) driver.Driver {
			d := of(t).open()
			d.Break(d.hooks.denied())
			return d
		},
		Kill:  func(_ testing.TB, d driver.Driver) { d.(*proxy).kill() },
		Stall: func(t testing.TB) func() { return of(t).stall() },
	}
}
