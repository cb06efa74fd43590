package storeurl

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/textfile"
	"github.com/pawl-lock/pawl/internal/lazyregexp"
)

var (
	errDuration = errors.New("a duration is seconds (5, 2.5) or has the units ms, s, m, h or d (500ms, 1h30m, 1d)")
	errNegative = errors.New("a duration is not negative")
	errTooLong  = errors.New("the duration is too long")

	secondsPattern = lazyregexp.New(`^(\d+\.?\d*|\.\d+)$`)
	daysPattern    = lazyregexp.New(`^(\d+\.?\d*|\.\d+)d(\d.*)?$`)
)

// ParseDuration reads a duration as people write it: a bare number is seconds, as in flock(1) and timeout(1), and the
// units are those of time.ParseDuration and d for 24 hours, in any letter case. Surrounding whitespace and quotes are
// ignored. A negative duration is an error. Errors do not repeat s.
func ParseDuration(s string) (time.Duration, error) {
	s = strings.ToLower(strings.TrimFunc(textfile.Unquote(s), textfile.IsBlank))
	if strings.HasPrefix(s, "-") {
		return 0, errNegative
	}
	if secondsPattern().MatchString(s) {
		return scale(s, time.Second)
	}

	var days time.Duration
	if m := daysPattern().FindStringSubmatch(s); m != nil {
		var err error
		days, err = scale(m[1], 24*time.Hour)
		if err != nil || m[2] == "" {
			return days, err
		}
		s = m[2]
	}

	d, err := time.ParseDuration(s)
	switch {
	case err != nil:
		return 0, errDuration
	case d > math.MaxInt64-days:
		return 0, errTooLong
	}
	return days + d, nil
}

// scale returns a decimal number times unit.
func scale(number string, unit time.Duration) (time.Duration, error) {
	f, err := strconv.ParseFloat(number, 64)
	f *= float64(unit)
	if err != nil || f >= math.MaxInt64 {
		return 0, errTooLong
	}
	return time.Duration(math.Round(f)), nil
}
