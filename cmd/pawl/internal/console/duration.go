package console

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
)

// Duration is a flag in the notation of storeurl.ParseDuration. It is 0, or between a millisecond and a year.
type Duration time.Duration

const longest = 365 * 24 * time.Hour

// Set implements pflag.Value.
func (d *Duration) Set(s string) error {
	v, err := parseDuration(s)
	if err == nil {
		*d = Duration(v)
	}
	return err
}

func parseDuration(s string) (time.Duration, error) {
	v, err := storeurl.ParseDuration(s)
	switch {
	case err != nil:
		return 0, err
	case v > longest:
		return 0, errors.New("longer than a year")
	case v > 0 && v < time.Millisecond:
		return 0, fmt.Errorf("%v is below 1ms: is a unit missing?", v)
	}
	return v, nil
}

func (d *Duration) String() string {
	if *d == 0 {
		return "0" // no default worth showing
	}
	return Short(time.Duration(*d))
}

// Type implements pflag.Value.
func (d *Duration) Type() string { return "DUR" }

// Short formats a duration for people: 1h (not 1h0m0s), 1.5s, 870ms.
func Short(d time.Duration) string {
	switch {
	case d >= time.Minute:
		d = d.Round(time.Second)
	case d >= time.Second:
		d = d.Round(100 * time.Millisecond)
	case d >= time.Millisecond:
		d = d.Round(time.Millisecond)
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
