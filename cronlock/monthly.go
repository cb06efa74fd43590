package cronlock

// This file has the days that count within a month: L, friL and mon#1. robfig/cron does not know them, so they are
// removed from an expression before it parses the rest.

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/pawl-lock/pawl/internal/lazyregexp"
)

// The positions of the two day fields.
const (
	dayField     = 2
	weekdayField = 4
)

// A monthlyDay reports whether a date is one such as "the last Friday of a month".
type monthlyDay func(date time.Time) bool

var monthlyWeekdayPattern = lazyregexp.New(`(?i)^(\d+|sun|mon|tue|wed|thu|fri|sat)(L|#\d+)$`)

// parseMonthlyDay returns the day that an item of the given field means, or nil if it is an ordinary item.
func parseMonthlyDay(field int, item string) (monthlyDay, error) {
	if field == dayField && strings.EqualFold(item, "L") {
		return func(date time.Time) bool { return date.AddDate(0, 0, 1).Day() == 1 }, nil
	}
	m := monthlyWeekdayPattern().FindStringSubmatch(item)
	if field != weekdayField || m == nil {
		return nil, nil
	}
	name, suffix := m[1], m[2]
	if strings.Trim(name, "0123456789") == "" {
		return nil, fmt.Errorf("%q needs the name of its weekday, as in friL or mon#1, because a number is ambiguous: "+
			"6L is a Friday in Quartz, and a Saturday in Spring", item)
	}
	day := time.Weekday(weekday(name))
	if strings.EqualFold(suffix, "L") {
		return func(date time.Time) bool { return date.Weekday() == day && date.AddDate(0, 0, 7).Day() <= 7 }, nil
	}
	nth, err := strconv.Atoi(suffix[1:])
	if err != nil || nth < 1 || nth > 5 {
		return nil, fmt.Errorf("the number after # is 1 to 5: %s", item)
	}
	return func(date time.Time) bool { return date.Weekday() == day && (date.Day()+6)/7 == nth }, nil
}

// cutMonthlyDays removes the monthly days from one of five fields, and returns them.
func cutMonthlyDays(fields []string, field int) (days []monthlyDay, err error) {
	if len(fields) != 5 {
		return nil, nil
	}
	items := strings.Split(fields[field], ",")
	for i, item := range items {
		day, err := parseMonthlyDay(field, item)
		if err != nil {
			return nil, err
		}
		if day != nil {
			days = append(days, day)
			items[i] = "," // robfig/cron ignores empty items, but the field must not vanish.
		}
	}
	fields[field] = strings.Join(items, ",")
	return days, nil
}

// calendar has the readings of a wall clock at which an expression is due. They are times in UTC.
type calendar struct {
	spec           *cron.SpecSchedule // without the monthly days
	days, weekdays []monthlyDay       // of the two day fields
}

// parseCalendar parses five fields or a nickname.
func parseCalendar(fields []string) (c calendar, err error) {
	fields = slices.Clone(fields)
	c.days, err = cutMonthlyDays(fields, dayField)
	if err != nil {
		return calendar{}, err
	}
	c.weekdays, err = cutMonthlyDays(fields, weekdayField)
	if err != nil {
		return calendar{}, err
	}
	c.spec, err = parseCrontab(fields)
	if err != nil {
		return calendar{}, err
	}
	c.spec.Location = time.UTC
	return c, nil
}

// hasEmptyField reports whether a field has no values, as "," has none.
func (c calendar) hasEmptyField() bool {
	noDay := c.spec.Dom == 0 && len(c.days) == 0
	noWeekday := c.spec.Dow == 0 && len(c.weekdays) == 0
	return c.spec.Minute == 0 || c.spec.Hour == 0 || c.spec.Month == 0 || noDay || noWeekday
}

// unrestricted is the bit that robfig/cron sets in a field with * or ?.
const unrestricted = 1 << 63

// longestGap is the most years between two fifth Mondays of a February, or between any other two monthly days.
const longestGap = 40

// Next returns the first reading after t that is due, or the zero time.
func (c calendar) Next(t time.Time) time.Time {
	if len(c.days) == 0 && len(c.weekdays) == 0 {
		return c.spec.Next(t)
	}
	daily := *c.spec
	daily.Dom, daily.Dow = ^uint64(0), ^uint64(0)
	for next := daily.Next(t); !next.IsZero() && next.Year() <= t.Year()+longestGap; {
		if c.hasDay(next) {
			return next
		}
		endOfDay := next.Truncate(24 * time.Hour).Add(24*time.Hour - time.Second)
		next = daily.Next(endOfDay)
	}
	return time.Time{}
}

// hasDay applies the two day fields as robfig/cron does: if both are restricted, either may match.
func (c calendar) hasDay(date time.Time) bool {
	inDays, inWeekdays := c.matchDay(date)
	if c.needsBothDayFields() {
		return inDays && inWeekdays
	}
	return inDays || inWeekdays
}

func (c calendar) needsBothDayFields() bool { return (c.spec.Dom|c.spec.Dow)&unrestricted != 0 }

// matchDay reports which of the two day fields match date.
func (c calendar) matchDay(date time.Time) (inDays, inWeekdays bool) {
	matches := func(day monthlyDay) bool { return day(date) }
	inDays = c.spec.Dom&(1<<date.Day()) != 0 || slices.ContainsFunc(c.days, matches)
	inWeekdays = c.spec.Dow&(1<<date.Weekday()) != 0 || slices.ContainsFunc(c.weekdays, matches)
	return inDays, inWeekdays
}
