package cronlock_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/robfig/cron/v3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
)

func TestDaysThatCronCombinesDifferentlyAreRefused(t *testing.T) {
	for spec, either := range map[string]string{
		"0 3 1-7 * */7":    "0 3 1-7 * 0-6/7",
		"0 3 */2 * mon":    "0 3 1-31/2 * mon",
		"0 3 ?/2 * mon":    "0 3 1-31/2 * mon",
		"0 3 */10 * */2":   "0 3 1-31/10 * 0-6/2",
		"0 3 */2,4 * 0-6":  "0 3 1-31/2,4 * 0-6",
		"0 3 1,* * mon":    "",
		"0 3 15 * sun,?":   "",
		"0 3 */2 * mon#2":  "",
		"0 3 L,*/1 * friL": "",
	} {
		_, err := cronlock.Parse(spec)
		if !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), "as in a crontab") {
			t.Errorf("%q: got %v, want ErrInvalid with a spelling for each meaning", spec, err)
			continue
		}
		if either == "" {
			continue
		}
		got, parseErr := cronlock.Parse(either)
		want, _ := cron.ParseStandard("CRON_TZ=UTC " + spec)
		if parseErr != nil || days(got) != days(want) || !strings.Contains(err.Error(), `"`+either+`"`) {
			t.Errorf("%q: %q is not advised, or lacks the ticks of robfig/cron: %v; %v", spec, either, err, parseErr)
		}
	}
}

func TestDaysThatCronCombinesAlikeKeepTheirTicks(t *testing.T) {
	for _, spec := range []string{"0 3 */2 * *", "0 3 * * */2", "0 3 ? * mon", "0 3 */2 * ?", "0 3 */1 * mon", "0 3 *,1 * mon",
		"0 3 1,15 * mon", "0 3 1-31/2 * mon", "0 3 1,* * *", "0 3 1,* * 0-6", "*/5 */2 1 */3 mon", "@weekly"} {
		got, err := cronlock.Parse(spec)
		if want, _ := cron.ParseStandard("CRON_TZ=UTC " + spec); err != nil || days(got) != days(want) {
			t.Errorf("%q is refused, or has other ticks than in robfig/cron: %v", spec, err)
		}
	}
}
