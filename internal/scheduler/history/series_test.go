package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func (b Backlog) ticks() (ticks []time.Time) {
	for _, s := range b {
		for i := range s.len() {
			ticks = append(ticks, s.at(i))
		}
	}
	return ticks
}

func TestRegularTicksNeedFewSeries(t *testing.T) {
	for name, isTick := range map[string]func(t time.Time) bool{
		"0 * * * *":      func(time.Time) bool { return true },
		"0 0,1 * * *":    func(t time.Time) bool { return t.Hour() < 2 },
		"0 9-17 * * 1-5": func(t time.Time) bool { return t.Hour() >= 9 && t.Hour() <= 17 && t.Weekday()%6 != 0 },
	} {
		var b Backlog
		var ticks []time.Time
		for hour := range 5000 {
			if tick := at(float64(hour)); isTick(tick) {
				b, ticks = b.with(State{Tick: tick, Keep: time.Duration(hour % 7)}), append(ticks, tick)
			}
		}
		want(t, name+": at most two series", len(b) <= 2, true) // The first may take a part of the week for the cycle.
		want(t, name+": the longest Keep", b[0].Keep, 6)
		want(t, name+": the same ticks", slices.Equal(b.ticks(), ticks), true)
	}
}

func TestBacklogIsASortedSetOfStates(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var b Backlog
	attempts := map[time.Time]int{}
	for i := range 3000 {
		tick := at(float64(i / 2))
		if i%5 == 0 {
			tick = at(float64(random.IntN(1500)))
		}
		b = b.without(tick)
		delete(attempts, tick)
		if random.IntN(4) > 0 {
			attempts[tick] = 1 + random.IntN(200)/199
			b = b.with(State{Tick: tick, Attempt: attempts[tick]})
		}
	}

	want(t, "ticks", len(b.ticks()), len(attempts))
	want(t, "they are sorted", slices.IsSortedFunc(b.ticks(), time.Time.Compare), true)
	for hour := range 1500 {
		var got State
		if s := b.find(at(float64(hour))); s != nil {
			got = *s
		}
		want(t, fmt.Sprint("the attempt of hour ", hour), got.Attempt, attempts[at(float64(hour))])
		want(t, "a time between two ticks is found", b.find(at(float64(hour)+0.5)) != nil, false)
	}
}

func TestSeriesWithoutAPatternEnds(t *testing.T) {
	var b Backlog
	for i := range maxSteps + 2 {
		b = b.with(State{Tick: at(float64(i * i))})
	}
	want(t, "ticks of the first series", b[0].len(), maxSteps+1)
	want(t, "an earlier tick is added", b[1].extend(State{Tick: at(0)}), false)
	want(t, "series after a century", len(b[1:].with(State{Tick: at(1e6)})), 2)
}

func TestHistoryWithAnImpossibleSeriesIsDamaged(t *testing.T) {
	for series, isValid := range map[string]bool{
		`"more":0`: true, `"more":5,"steps":[1,2]`: true,
		`"more":1`: false, `"more":-1,"steps":[1]`: false, `"more":1,"steps":[0]`: false, `"more":1,"steps":[2,-1]`: false,
		`"more":9000000000000000000,"steps":[2]`: false, `"more":1,"steps":[9000000000000000000]`: false,
		`"more":1,"steps":[` + strings.Repeat("1,", maxSteps) + `1]`:                                         false,
		`"more":1,"steps":[3000000000000000000,3000000000000000000,3000000000000000000,3000000000000000000]`: false,
	} {
		_, err := Decode(fmt.Appendf(nil, `%019d{"backlog":[{%s}]}`, 1, series))
		want(t, series, err == nil, isValid)
	}
}

// A node of f8cb0de3 reads 101 ticks of a series.
func TestStatesAreStoredInShortSeries(t *testing.T) {
	text, _ := states(0, 110, Failed).MarshalJSON()
	var read States
	want(t, "the error", read.UnmarshalJSON(text), nil)
	want(t, "states", len(read), 110)
}
