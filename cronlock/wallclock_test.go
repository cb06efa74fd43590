package cronlock_test

import (
	"archive/zip"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/cronlock"
)

// An offsetChange is the first minute of a new offset from UTC, in one of the zones that have it.
type offsetChange struct {
	zone          string
	at            time.Time
	before, after int // the offsets, in seconds
}

func offsetAt(t time.Time) int {
	_, offset := t.Zone()
	return offset
}

// offsetChanges returns the changes of all zones that Go knows. Zones that change alike count once.
func offsetChanges(t *testing.T, years ...int) (changes []offsetChange) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	zones, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer zones.Close()
	seen := map[[3]int64]bool{}
	for _, file := range zones.File {
		loc, err := time.LoadLocation(file.Name)
		if err != nil {
			t.Fatal(err)
		}
		for _, year := range years {
			for day := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC); day.Year() == year; day = day.AddDate(0, 0, 1) {
				at, before := day.In(loc), offsetAt(day.In(loc))
				if offsetAt(at.Add(24*time.Hour)) == before {
					continue
				}
				for offsetAt(at) == before {
					at = at.Add(time.Minute)
				}
				key := [3]int64{at.Unix(), int64(before), int64(offsetAt(at))}
				if !seen[key] {
					seen[key] = true
					changes = append(changes, offsetChange{file.Name, at, before, offsetAt(at)})
				}
			}
		}
	}
	return changes
}

// A walkedPlan is an expression, and what it means for a reading of the clock.
type walkedPlan struct {
	spec string
	due  func(reading time.Time) bool
}

// walkedPlans returns expressions for the day of the given reading.
func walkedPlans(day time.Time) []walkedPlan {
	weekday := func(r time.Time) bool { return r.Weekday() == day.Weekday() }
	date := func(r time.Time) bool { return r.Day() == day.Day() && r.Month() == day.Month() }
	nth := (day.Day()-1)/7 + 1
	sameNth := func(r time.Time) bool { return weekday(r) && (r.Day()-1)/7+1 == nth }
	last := func(r time.Time) bool { return r.Day() == daysIn(r) }
	lastOfItsWeekday := func(r time.Time) bool { return weekday(r) && r.Day()+7 > daysIn(r) }
	at := func(r time.Time, hour, minute int) bool { return r.Hour() == hour && r.Minute() == minute }
	return []walkedPlan{
		{"*/15 * * * *", func(r time.Time) bool { return r.Minute()%15 == 0 }},
		{"0 * * * " + day.Format("Mon"), func(r time.Time) bool { return r.Minute() == 0 && weekday(r) }},
		{"50 * " + day.Format("2 Jan *"), func(r time.Time) bool { return r.Minute() == 50 && date(r) }},
		{"0 0 * * *", func(r time.Time) bool { return at(r, 0, 0) }},
		{"30 0 * * " + day.Format("Mon"), func(r time.Time) bool { return at(r, 0, 30) && weekday(r) }},
		{"30 2 " + day.Format("2 Jan *"), func(r time.Time) bool { return at(r, 2, 30) && date(r) }},
		{fmt.Sprint("30 2 * * ", day.Format("Mon#"), nth), func(r time.Time) bool { return at(r, 2, 30) && sameNth(r) }},
		{"0 * * * " + day.Format("Mon") + "L", func(r time.Time) bool { return r.Minute() == 0 && lastOfItsWeekday(r) }},
		{"0 0,2 L * *", func(r time.Time) bool { return (at(r, 0, 0) || at(r, 2, 0)) && last(r) }},
		{"*/20 0-3,23 * * *", func(r time.Time) bool { return r.Minute()%20 == 0 && (r.Hour() <= 3 || r.Hour() == 23) }},
		{"0,20,40 0-3,23 * * *", func(r time.Time) bool { return r.Minute()%20 == 0 && (r.Hour() <= 3 || r.Hour() == 23) }},
		{"0 */2 * * *", func(r time.Time) bool { return r.Minute() == 0 && r.Hour()%2 == 0 }},
		{"30 0-23 * * *", func(r time.Time) bool { return r.Minute() == 30 }},
	}
}

// walk returns the ticks in a period by looking at the clock once a minute. A job whose minute or hour begins with a
// star is due whenever the clock shows one of its times. Any other is due when the clock first reaches or passes one.
func (p walkedPlan) walk(from, until time.Time) (ticks []time.Time) {
	hasStar := p.spec[0] == '*' || strings.Fields(p.spec)[1][0] == '*'
	readingAt := func(t time.Time) time.Time { return t.UTC().Add(time.Duration(offsetAt(t)) * time.Second) }
	reached := readingAt(from)
	for now := from.Add(time.Minute); now.Before(until); now = now.Add(time.Minute) {
		reading := readingAt(now)
		passed := false
		for reached.Before(reading) {
			reached = reached.Add(time.Minute)
			passed = passed || p.due(reached)
		}
		if hasStar && p.due(reading) || !hasStar && passed {
			ticks = append(ticks, now)
		}
	}
	return ticks
}

// In 2011 Samoa skipped a day, and in 2018 Brazil still changed at midnight. 2040 is a leap year beyond the tables.
func TestNextAgreesWithAWalkAroundEveryClockChange(t *testing.T) {
	changes := offsetChanges(t, 2011, 2018, 2025, 2026, 2040)
	if len(changes) < 300 {
		t.Fatalf("only %d changes were found", len(changes))
	}
	for _, c := range changes {
		lastReading := c.at.UTC().Add(time.Duration(c.before)*time.Second - time.Minute)
		plans := walkedPlans(lastReading)
		if nextDay := lastReading.Add(2 * time.Hour); nextDay.Day() != lastReading.Day() {
			plans = append(plans, walkedPlans(nextDay)...)
		}
		for _, p := range plans {
			compareWithWalk(t, c, p)
		}
	}
}

// compareWithWalk calls Next from each tick, each hour, and each minute near the change.
func compareWithWalk(t *testing.T, c offsetChange, p walkedPlan) {
	parsed, err := cronlock.Parse("CRON_TZ=" + c.zone + " " + p.spec)
	if err != nil {
		t.Fatal(err)
	}
	from, until := c.at.Add(-50*time.Hour), c.at.Add(50*time.Hour)
	ticks := p.walk(from, until)
	starts := slices.Clone(ticks)
	for at := from; at.Before(until); at = at.Add(time.Minute) {
		if at.Minute() == 0 || at.Sub(c.at).Abs() <= 65*time.Minute {
			starts = append(starts, at)
		}
	}
	for _, at := range starts {
		i, _ := slices.BinarySearchFunc(ticks, at.Add(1), time.Time.Compare)
		got := parsed.Next(at.UTC())
		if i < len(ticks) && !got.Equal(ticks[i]) || i == len(ticks) && got.Before(until) {
			t.Errorf("%q in %s: the tick after %v is %v, but the walk finds %v", p.spec, c.zone, at,
				got.In(at.Location()), ticks[i:min(i+1, len(ticks))])
			return
		}
	}
}

func TestNextCrossesTheEndOfALeapYear(t *testing.T) {
	p, err := cronlock.Parse("CRON_TZ=Europe/Berlin 0 * 1 7 *")
	if err != nil {
		t.Fatal(err)
	}
	want := time.Date(2041, 6, 30, 22, 0, 0, 0, time.UTC)
	if got := p.Next(time.Date(2040, 8, 1, 0, 0, 0, 0, time.UTC)); !got.Equal(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTicksInTheHourThatOccursTwice(t *testing.T) {
	from := time.Date(2026, 10, 24, 23, 55, 0, 0, time.UTC) // The clocks in London go back 65 minutes later.
	for spec, want := range map[string]int{
		"*/15 0-6 * * *": 9, "0,15,30,45 0-6 * * *": 5, "@hourly": 3, "0 ? * * *": 3, "0 0-23 * * *": 2, "@daily": 0,
	} {
		p, err := cronlock.Parse("CRON_TZ=Europe/London " + spec)
		if err != nil {
			t.Fatal(err)
		}
		ticks := 0
		for tick := p.Next(from); tick.Sub(from) <= 130*time.Minute; tick = p.Next(tick) {
			ticks++
		}
		if ticks != want {
			t.Errorf("%q has %d ticks in 130 minutes, want %d", spec, ticks, want)
		}
	}
}
