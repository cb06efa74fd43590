package cronlock_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/memlock"
)

// daysIn returns the length of the month of t.
func daysIn(t time.Time) int { return time.Date(t.Year(), t.Month()+1, 0, 0, 0, 0, 0, time.UTC).Day() }

// A countedDay is a date with its place in its month, which a search has found by counting.
type countedDay struct {
	time.Time
	nth             int // among the days with its weekday
	last, lastOfDay bool
}

func (d countedDay) is(day time.Weekday, nth int) bool { return d.Weekday() == day && d.nth == nth }
func (d countedDay) isLast(day time.Weekday) bool      { return d.Weekday() == day && d.lastOfDay }

// countDays returns noon of each day of the given years, in loc.
func countDays(first, last int, loc *time.Location) (all []countedDay) {
	for month := time.Date(first, 1, 1, 12, 0, 0, 0, loc); month.Year() <= last; month = month.AddDate(0, 1, 0) {
		var count, latest [7]int
		for day := month; day.Month() == month.Month(); day = day.AddDate(0, 0, 1) {
			count[day.Weekday()]++
			latest[day.Weekday()] = len(all)
			all = append(all, countedDay{Time: day, nth: count[day.Weekday()]})
		}
		all[len(all)-1].last = true
		for _, i := range latest {
			all[i].lastOfDay = true
		}
	}
	return all
}

// The years include 2100, which is no leap year, and the longest wait for a fifth weekday in February. The times at which
// clocks change are in TestNextAgreesWithAWalkAroundEveryClockChange.
func TestMonthlyDaysAgreeWithASearchDayByDay(t *testing.T) {
	const sun, mon, fri, sat = time.Sunday, time.Monday, time.Friday, time.Saturday
	expressions := map[string]func(countedDay) bool{
		"L * *":            func(d countedDay) bool { return d.last },
		"l feb ?":          func(d countedDay) bool { return d.last && d.Month() == 2 },
		"15,L,30 */3 *":    func(d countedDay) bool { return (d.Day() == 15 || d.Day() == 30 || d.last) && d.Month()%3 == 1 },
		"30,L 2 *":         func(d countedDay) bool { return d.last && d.Month() == 2 },
		"? * FRIL":         func(d countedDay) bool { return d.isLast(fri) },
		"* * mon#1,Mon#3":  func(d countedDay) bool { return d.is(mon, 1) || d.is(mon, 3) },
		"* * sat#2,7,friL": func(d countedDay) bool { return d.is(sat, 2) || d.Weekday() == sun || d.isLast(fri) },

		// If both fields are restricted, either may match.
		"L * mon":        func(d countedDay) bool { return d.last || d.Weekday() == mon },
		"L * sunL":       func(d countedDay) bool { return d.last || d.isLast(sun) },
		"1-31/2 * mon#2": func(d countedDay) bool { return d.Day()%2 == 1 || d.is(mon, 2) },
		"*,L * mon":      func(d countedDay) bool { return d.Weekday() == mon },
	}
	for day := sun; day <= sat; day++ {
		name := day.String()[:3]
		expressions["* * "+name+"L"] = func(d countedDay) bool { return d.isLast(day) }
		expressions["* * "+name+"#4"] = func(d countedDay) bool { return d.is(day, 4) }
		expressions["* * "+name+"#5"] = func(d countedDay) bool { return d.is(day, 5) }
		expressions["* 2 "+name+"#5"] = func(d countedDay) bool { return d.is(day, 5) && d.Month() == 2 }
	}
	for _, zone := range []string{"UTC", "Pacific/Auckland"} { // At noon in summer, the latter has the next date.
		loc, err := time.LoadLocation(zone)
		if err != nil {
			t.Fatal(err)
		}
		all := countDays(2068, 2132, loc)
		for expression, due := range expressions {
			p, err := cronlock.Parse("CRON_TZ=" + zone + " 0 12 " + expression)
			if err != nil {
				t.Error(err)
				continue
			}
			tick := all[0].Add(-time.Hour).UTC()
			for _, want := range slices.DeleteFunc(slices.Clone(all), func(d countedDay) bool { return !due(d) }) {
				tick = p.Next(tick)
				if !tick.Equal(want.Time) || !p.Next(tick.Add(-1)).Equal(tick) {
					t.Errorf("%q in %s is due at %v, but the search finds %v", expression, zone, tick.In(loc), want.Time)
					break
				}
			}
		}
	}
}

func TestJobRunsAtTheEndOfEachMonth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // It begins in 2000, a leap year.
		p, err := cronlock.Parse("0 6,18 L * *")
		if err != nil {
			t.Fatal(err)
		}
		locks := pawl.New(memlock.New())
		defer locks.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 62*24*time.Hour)
		defer cancel()
		var ticks []string
		locks.ScheduleOn("invoices", p).Run(ctx, func(ctx context.Context) error {
			ticks = append(ticks, pawl.Tick(ctx).UTC().Format("Jan 2 15h"))
			return nil
		})
		if got, want := strings.Join(ticks, ", "), "Jan 31 06h, Jan 31 18h, Feb 29 06h, Feb 29 18h"; got != want {
			t.Errorf("the ticks are %s, want %s", got, want)
		}
		job, err := locks.Job(t.Context(), "invoices")
		if err != nil || job.Expression != "0 6,18 L * *" || job.Next.Format("Jan 2 15h") != "Mar 31 06h" {
			t.Errorf("the history is %+v, %v", job, err)
		}
	})
}

func TestPlansCanBeCompared(t *testing.T) {
	names := map[pawl.Plan]string{}
	for _, expression := range []string{"0 3 * * *", "0 3 L * *", "0 3 * * friL"} {
		p, err := cronlock.Parse(expression)
		if err != nil {
			t.Fatal(err)
		}
		names[p] = expression
	}
	if len(names) != 3 {
		t.Errorf("three plans are %d keys", len(names))
	}
}
