package cli

import (
	"testing"
	"time"
)

func TestOnlyACallThatFollowsCronTZIsRefused(t *testing.T) {
	const tokyo = "Asia/Tokyo" // 03:00 there is 18:00 on the machine
	for _, c := range []struct {
		variable, schedule, at string
		refused                bool
	}{
		{tokyo, "0 3 * * *", "18:00:01", true},
		{tokyo, "0 3 * * *", "17:59:55", true},
		{tokyo, "0 3 * * *", "18:00:59", true},
		{`"Asia/Tokyo"`, "'@daily'", "15:00:00", true},
		{"Asia/Kolkata", "@hourly", "18:30:00", true},
		{tokyo, "0 3 * * *", "03:00:01", false}, // This cron ignores the variable.
		{tokyo, "0 3 * * *", "18:02:00", false}, // It is called by hand.
		{tokyo, "0 3,18 * * *", "18:00:01", false},
		{tokyo, "@hourly", "18:00:01", false},
		{tokyo, "@every 1h", "18:00:01", false},
		{tokyo, "CRON_TZ=UTC 0 3 * * *", "18:00:01", false},
		{tokyo, "TZ=Asia/Tokyo 0 3 * * *", "18:00:01", false},
		{"", "0 3 * * *", "18:00:01", false},
		{"Nowhere/At", "0 3 * * *", "18:00:01", false},
	} {
		t.Setenv("CRON_TZ", c.variable)
		p, err := parseSchedule(c.schedule)
		if err != nil {
			t.Fatal(err)
		}
		now, _ := time.Parse(time.DateTime, "2030-01-31 "+c.at)
		o := &runOptions{schedule: c.schedule, plan: p}
		if err := o.checkCronZone(now); (err != nil) != c.refused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
