package cronlock

// This file refuses an expression whose two day fields cron and robfig/cron combine differently. Both let either field
// make a day due, unless one is unrestricted. For cron that is a field which begins with *, such as */2. For robfig/cron it
// is one that has the item * or ?.

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// ambiguity says how to write the fields of c unambiguously, or returns "" if both programs give them the same days.
func (c calendar) ambiguity(fields []string) string {
	if len(fields) != 5 {
		return ""
	}
	const problem = "cron and robfig/cron combine its day and its weekday differently. "
	cronNeedsBoth := strings.ContainsAny(fields[dayField][:1]+fields[weekdayField][:1], "*?")
	switch {
	case cronNeedsBoth == c.needsBothDayFields() || c.dayFieldsAgree():
		return ""
	case !cronNeedsBoth:
		return problem + "For the days of the other field, write * alone in place of the list that has it. " +
			"For every day, as in a crontab, write * in both"
	}

	either := slices.Clone(fields)
	either[dayField] = strings.NewReplacer("*", "1-31", "?", "1-31").Replace(fields[dayField])
	either[weekdayField] = strings.NewReplacer("*", "0-6", "?", "0-6").Replace(fields[weekdayField])
	return problem + fmt.Sprintf("For the days that match either, write %q. For those that match both, as in a crontab, "+
		`write a weekday of the month, as in "0 3 * * sun#1", or write * in one field and let the job check the date`,
		strings.Join(either, " "))
}

// dayFieldsAgree reports whether the two day fields match the same days, so that their combination does not matter.
func (c calendar) dayFieldsAgree() bool {
	for date := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC); date.Year() == 2000; date = date.AddDate(0, 0, 1) {
		if inDays, inWeekdays := c.matchDay(date); inDays != inWeekdays {
			return false
		}
	}
	return true
}
