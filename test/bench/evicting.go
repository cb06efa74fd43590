package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// This file measures what the backups cost on a Redis that evicts.

const noEviction, volatileLRU = "noeviction", "volatile-lru"

// An evictingCase is one rate of the table.
type evictingCase struct {
	confirmedCase
	policy string
}

// measureEvicting measures on loopback, where a request costs only processor time.
func (r *report) measureEvicting(ctx context.Context, s *testkit.Standalone) error {
	addrs := map[string]string{}
	var cases []evictingCase
	for _, policy := range []string{noEviction, volatileLRU} {
		err := s.Try(func() { addrs[policy] = redistest.Start(s, "--maxmemory", "1gb", "--maxmemory-policy", policy).Addr })
		if err != nil {
			return err
		}
	}
	for _, c := range confirmedCases() {
		if c.client != setNX && c.replicas == 0 {
			cases = append(cases, evictingCase{c, noEviction}, evictingCase{c, volatileLRU})
		}
	}

	r.evicting = map[evictingCase]float64{}
	rounds := map[evictingCase][]float64{}
	for _, c := range slices.Repeat(cases, r.rounds) {
		rate, err := c.measure(ctx, addrs[c.policy])
		if err != nil {
			return fmt.Errorf("%+v: %w", c, err)
		}
		rounds[c] = append(rounds[c], rate)
		r.evicting[c] = median(rounds[c])
	}
	return nil
}

func (r *report) evictingTable() string {
	t := newTable("policy", "client", "1 caller", "16 callers", "256 callers")
	for _, policy := range []string{noEviction, volatileLRU} {
		t.addGroup("`"+policy+"`", confirmedClients[:2], func(client string, i int) figure {
			rate, ok := r.evicting[evictingCase{confirmedCase{client, 0, confirmedCallers[i]}, policy}]
			return rateFigure(rate, ok)
		})
	}
	return t.String()
}
