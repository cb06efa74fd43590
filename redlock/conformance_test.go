package redlock_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

var kinds = []driver.Kind{driver.Exclusive, driver.Read, driver.Write, driver.Permits, driver.Once}

// harness is a quorum of n backends in memory for each case.
func harness(n int, opts *redlock.Options) drivertest.Harness {
	var mu sync.Mutex
	backends := map[testing.TB][]*memlock.Driver{}
	of := func(t testing.TB) []*memlock.Driver {
		mu.Lock()
		defer mu.Unlock()
		if backends[t] == nil {
			for range n {
				backends[t] = append(backends[t], memlock.New())
			}
			t.Cleanup(func() {
				mu.Lock()
				defer mu.Unlock()
				delete(backends, t)
			})
		}
		return backends[t]
	}
	return drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			var members []driver.Driver
			for _, s := range of(t) {
				members = append(members, s.Share())
			}
			return redlock.New(members, opts)
		},
		Denied: func(t testing.TB) driver.Driver {
			var members []driver.Driver
			for i, s := range of(t) {
				m := s.Share()
				if i <= n/2 { // a bare majority
					m.Break(driver.ErrDenied)
				}
				members = append(members, m)
			}
			return redlock.New(members, opts)
		},
		Kinds:  kinds,
		Bubble: synctest.Test,
		Slack:  500 * time.Millisecond, // the drift is taken off the TTL, and contenders come back at random instants
		Lost:   true,
		Delete: func(t testing.TB, name string) {
			for _, s := range of(t) {
				s.Expire(name)
			}
		},
	}
}

func TestConformance(t *testing.T) {
	for _, n := range []int{3, 5} {
		t.Run(fmt.Sprint(n), func(t *testing.T) { drivertest.Run(t, harness(n, nil)) })
	}
}

// The members in memory take no offers, so this is the plain protocol.
func TestConformanceWithoutWorkers(t *testing.T) {
	h := harness(3, nil)
	open := h.Open
	h.Open = func(t testing.TB) driver.Driver { return open(t).(*redlock.Driver).WithoutWorkers() }
	drivertest.Run(t, h)
}

func TestConformanceWithoutToken(t *testing.T) {
	drivertest.Run(t, harness(3, &redlock.Options{WithoutToken: true}))
}

// The client suite over a quorum of three, with and without tokens.
func TestClient(t *testing.T) {
	for name, opts := range map[string]*redlock.Options{"with tokens": {MaxTTL: time.Hour},
		"without": {MaxTTL: time.Hour, WithoutToken: true}} {
		t.Run(name, func(t *testing.T) {
			var mu sync.Mutex
			backends := map[testing.TB][]*memlock.Driver{} // by case: a backend does not cross bubbles
			h := clienttest.Harness{
				Open: func(t testing.TB) driver.Driver {
					mu.Lock()
					defer mu.Unlock()
					for len(backends[t]) < 3 {
						backends[t] = append(backends[t], memlock.New())
					}
					var members []driver.Driver
					for _, s := range backends[t] {
						members = append(members, s.Share())
					}
					return redlock.New(members, opts)
				},
				Kinds: kinds,
				Slack: 2 * time.Second, // contenders come back at random instants
			}
			ran := 0
			for _, cs := range clienttest.Cases() {
				d := h.Open(t)
				applies := cs.Applies(h, d)
				d.Close()
				if !applies {
					continue
				}
				ran++
				t.Run(cs.String(), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { cs.Check(t, h) })
				})
			}
			if ran < 20 {
				t.Errorf("only %d cases were run", ran)
			}
		})
	}
}

// The cases in which somebody must win, with clients in three zones. Each is near another member.
func TestClientInZones(t *testing.T) {
	for _, cs := range clienttest.Cases() {
		if cs.Area != "winner" {
			continue
		}
		t.Run(cs.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				q := backends(3)
				var clients atomic.Int32
				open := func(testing.TB) driver.Driver {
					zone := int(clients.Add(1)) % len(q)
					var members []driver.Driver
					for i, w := range q.wires() {
						if i != zone {
							w.set(distant(time.Duration(1+i)*time.Millisecond, time.Millisecond))
						}
						members = append(members, w)
					}
					return redlock.New(members, &redlock.Options{MaxTTL: time.Hour})
				}
				cs.Check(t, clienttest.Harness{Open: open, Kinds: kinds, Slack: 2 * time.Second})
			})
		})
	}
}
