package admin

import (
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// timeline is the chart of a lock, with time running to the right. It advances in steps, so that it need not be redrawn
// every second.
type timeline struct {
	from, to time.Time
	Ticks    []tick
	Past     []bar // previous holders
	Current  []bar
	Waits    []bar
	More     int // waiters that are not drawn
}

type tick struct {
	X     string
	Text  string
	Extra bool // hidden on narrow screens
}

type bar struct {
	Who  pawl.Holder
	X, W string
	Y    int
	From time.Time
}

// steps are the possible intervals between axis labels.
var steps = []time.Duration{5 * time.Second, 10 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute,
	5 * time.Minute, 10 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour, 6 * time.Hour,
	12 * time.Hour, 24 * time.Hour, 7 * 24 * time.Hour, 30 * 24 * time.Hour}

// The time axis.
const (
	minSpan         = 20 * time.Second // before the room for previous holders is added
	advancesPerSpan = 200              // a chart of 10 minutes advances every 3 s
	maxStepsPerSpan = 6                // whole intervals between axis labels
)

// The bars.
const (
	maxDrawnWaiters = 9
	minBarWidth     = 0.3 // in percent of the chart, so that a short hold is visible

	// in pixels
	holderY         = 36
	holderHeight    = 12
	firstWaiterY    = 68
	waiterRowHeight = 20
	labelHeight     = 16
)

// Timeline returns the chart of a lock, or nil if it has no holder.
func (s *pageData) Timeline(l *watch.Lock) *timeline {
	if len(l.Holds) == 0 {
		return nil
	}

	p := &timeline{from: l.Holds[0].Since}
	if !l.Queued.IsZero() && l.Queued.Before(p.from) {
		p.from = l.Queued
	}
	span := max(s.At.Sub(p.from), minSpan) * 5 / 4 // the extra quarter shows previous holders
	advance := max(span/advancesPerSpan, time.Second)
	p.to = s.At.Truncate(advance).Add(advance)
	p.from = p.to.Add(-span.Truncate(advance))

	step := steps[len(steps)-1]
	if at := slices.IndexFunc(steps, func(d time.Duration) bool { return span/d <= maxStepsPerSpan }); at >= 0 {
		step = steps[at]
	}
	format := "15:04"
	switch {
	case step < time.Minute:
		format = "15:04:05"
	case step >= 12*time.Hour:
		format = "2 Jan"
	}

	// Labels are at round local times, but Truncate rounds in UTC. They keep a margin from the right edge. A narrow
	// screen has a larger margin, and shows every second label.
	_, zone := s.At.Zone()
	shift := time.Duration(zone) * time.Second
	firstTick := p.from.Add(shift).Truncate(step).Add(step - shift)
	margin, narrowMargin := span/10, span/5
	for t := firstTick; t.Before(p.to.Add(-margin)); t = t.Add(step) {
		extra := len(p.Ticks)%2 == 1 || p.to.Sub(t) < narrowMargin
		p.Ticks = append(p.Ticks, tick{X: p.x(t), Text: t.Format(format), Extra: extra})
	}

	for _, h := range l.Backend.Past(l.Name) {
		if h.Till.After(p.from) {
			p.Past = append(p.Past, p.bar(h.Who, h.From, h.Till))
		}
	}
	for _, h := range l.Holds {
		p.Current = append(p.Current, p.bar(h.Holder, h.Since, p.to))
	}

	for i, w := range l.Queue {
		if i < maxDrawnWaiters {
			b := p.bar(w, w.Since, p.to)
			b.Y = firstWaiterY + waiterRowHeight*i
			p.Waits = append(p.Waits, b)
		}
	}
	p.More = max(l.Waiters-maxDrawnWaiters, 0)
	return p
}

// x returns the position of t as a percentage of the chart's width.
func (p *timeline) x(t time.Time) string {
	return fmt.Sprintf("%.1f%%", 100*min(1, max(0, t.Sub(p.from).Seconds()/p.to.Sub(p.from).Seconds())))
}

func (p *timeline) bar(who pawl.Holder, from, till time.Time) bar {
	if from.Before(p.from) {
		from = p.from
	}
	span := p.to.Sub(p.from).Seconds()
	width := max(minBarWidth, 100*till.Sub(from).Seconds()/span)
	return bar{Who: who, From: from, X: p.x(from), W: fmt.Sprintf("%.1f%%", width)}
}

// Height returns the height of the chart in pixels.
func (p *timeline) Height() int {
	return firstWaiterY + waiterRowHeight*len(p.Waits) - waiterRowHeight/2
}
