package cronlock

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/robfig/cron/v3"

	"github.com/pawl-lock/pawl/internal/lazyregexp"
)

// parseCrontab parses five fields or a nickname. An expression that robfig/cron accepts is never rewritten, because
// all nodes of a job must compute the same ticks, also during an upgrade.
func parseCrontab(fields []string) (*cron.SpecSchedule, error) {
	parsed, err := cron.ParseStandard(strings.Join(fields, " "))
	if err != nil {
		fields, err = fromCrontab(fields)
		if err != nil {
			return nil, err
		}
		parsed, err = cron.ParseStandard(strings.Join(fields, " "))
	}
	switch {
	case err == nil:
		return parsed.(*cron.SpecSchedule), nil // only "@every" has another type
	case strings.Contains(err.Error(), "beyond end of range"):
		return nil, fmt.Errorf("%w; a range does not wrap around, so write two ranges, such as 22-23,0-2", err)
	case strings.Contains(err.Error(), "strconv."):
		problem, _, _ := strings.Cut(err.Error(), ": strconv.")
		return nil, fmt.Errorf("%q is not a number, nor a name that its field allows",
			strings.TrimPrefix(problem, "failed to parse int from "))
	}
	return nil, err
}

// fromCrontab rewrites what only crontab accepts in the syntax of robfig/cron, or says why it cannot work.
func fromCrontab(fields []string) ([]string, error) {
	switch {
	case len(fields) > 0 && fields[0] == "@reboot":
		return nil, errors.New("@reboot has no ticks that nodes could share: call pawl.Once at start-up instead")
	case len(fields) > 0 && strings.HasPrefix(fields[0], "-"):
		return nil, errors.New(`remove the leading "-", which in a crontab only turns logging off`)
	case len(fields) > 5:
		return nil, fmt.Errorf("it has %d fields instead of the 5 fields minute, hour, day, month and weekday: "+
			"leave out the seconds and the year of Spring or Quartz, and any command. "+
			"Write weekdays as names, since 1 is Monday here, but Sunday in Quartz and on AWS. "+
			"If both the day and the weekday are restricted, either makes a day due here, but Spring requires both. "+
			"To keep the seconds, use a schedule of robfig/cron as the plan, from a parser with cron.Second", len(fields))
	case len(fields) != 5:
		return fields, nil
	case strings.Contains(strings.Join(fields, " "), "~"):
		return nil, errors.New(`with "~", each node would choose another random time: ` +
			"write a fixed time, and set the schedule's Jitter")
	}
	if err := refuseDialect(fields); err != nil {
		return nil, err
	}
	var weekdays []string
	for item := range strings.SplitSeq(fields[4], ",") {
		rewritten, err := withSundayAsZero(item)
		if err != nil {
			return nil, err
		}
		weekdays = append(weekdays, rewritten)
	}
	return append(slices.Clone(fields[:4]), strings.Join(weekdays, ",")), nil
}

// dialects has the syntax of other schedulers, as it appears in one item of a field.
var dialects = []struct {
	item            lazyregexp.Regexp
	meaning, remedy string
}{
	{lazyregexp.New(`(?i)^L(W|-\d+)$`), "a day near the end of a month in Spring and Quartz", checkInJob},
	{lazyregexp.New(`(?i)^\d+W$`), "the nearest weekday in Spring and Quartz", checkInJob},
	{lazyregexp.New(`(?i)^(L|(\d|sun|mon|tue|wed|thu|fri|sat)L|\w+#\d+)$`), "in this form or field",
		"write L as the day of the month, or a weekday such as friL or mon#1"},
	{lazyregexp.New(`^H($|[(/])`), "a time that Jenkins chooses", "write a fixed time"},
}

const checkInJob = "run the job on all days that may match and let it check the date, or implement pawl.Plan"

// refuseDialect returns an error if one of the fields has the syntax of another scheduler.
func refuseDialect(fields []string) error {
	for item := range strings.SplitSeq(strings.Join(fields, ","), ",") {
		for _, d := range dialects {
			if d.item().MatchString(item) {
				return fmt.Errorf("%q, %s, is not supported: %s", item, d.meaning, d.remedy)
			}
		}
	}
	return nil
}

// lastSunday is the number of Sunday at the end of the week. robfig/cron knows Sunday only as 0.
const lastSunday = 7

// withSundayAsZero turns a weekday or a range that ends with lastSunday into a list of the days 0 to 6. It returns any
// other item unchanged.
func withSundayAsZero(item string) (string, error) {
	span, stepText, hasStep := strings.Cut(item, "/")
	firstText, lastText, isRange := strings.Cut(span, "-")
	if !isRange {
		lastText = firstText
	}
	first, last := weekday(firstText), weekday(lastText)
	if first > 0 && last == 0 { // fri-sun
		last = lastSunday
	}
	if first > lastSunday || last > lastSunday {
		return "", fmt.Errorf("the day of the week is 0 to 7, or a name such as mon: %s", item)
	}
	if first < 0 || last != lastSunday {
		return item, nil
	}
	step := 1
	if hasStep {
		var err error
		step, err = strconv.Atoi(stepText)
		if err != nil || step < 1 {
			return "", fmt.Errorf("the step is not a positive number: %s", item)
		}
	}
	var days []string
	for day := first; day <= last; day++ {
		if (day-first)%step == 0 {
			days = append(days, strconv.Itoa(day%7))
		}
	}
	return strings.Join(days, ","), nil
}

// weekday returns the number that text is or names. It is negative for anything else.
func weekday(text string) int {
	if n, err := strconv.Atoi(text); err == nil {
		return n
	}
	return slices.Index([]string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}, strings.ToLower(text))
}
