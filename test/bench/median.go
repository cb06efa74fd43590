package main

import (
	"cmp"
	"slices"
)

// measurements is how often -counts measures each figure that depends on time. It judges their median, so that one
// pause of the machine does not decide, and neither does one lucky run.
const measurements = 3

// measureMedians calls measure a fixed number of times, whatever it finds. measure fills in the figures that found
// points to, which are then replaced by their medians. The first error, such as two holders, ends it.
func measureMedians(found []*figures, measure func() error) error {
	runs := make([][]figures, len(found))
	for range measurements {
		if err := measure(); err != nil {
			return err
		}
		for i, f := range found {
			runs[i] = append(runs[i], *f)
			*f = nil
		}
	}
	for i, f := range found {
		*f = medians(runs[i])
	}
	return nil
}

// medians returns the median of each figure.
func medians(runs []figures) figures {
	values := map[string][]float64{}
	for _, run := range runs {
		for name, x := range run {
			values[name] = append(values[name], x)
		}
	}
	found := figures{}
	for name, xs := range values {
		found[name] = median(xs)
	}
	return found
}

// median sorts values, and returns the middle one.
func median[T cmp.Ordered](values []T) T {
	slices.Sort(values)
	return values[len(values)/2]
}
