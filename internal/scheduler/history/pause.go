package history

import (
	"slices"
	"time"
)

// This file has the pause of a job, which only operators write.

// Pause says whether a job is paused, and when it was.
type Pause struct {
	Version int64 `json:"-"` // 0 if nothing is stored

	Active bool      `json:"active,omitempty"`
	By     string    `json:"by,omitempty"`
	Reason string    `json:"reason,omitempty"`
	Since  time.Time `json:"since,omitzero"`

	// Past has the pauses that have ended, the latest first. They keep a tick skipped that no node has seen meanwhile.
	Past []Span `json:"past,omitempty"`
}

// Span is the time of a pause, by the operators' clocks.
type Span struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

// Begin pauses the job, or replaces the author and the reason of its pause.
func (p *Pause) Begin(by, reason string, now time.Time) {
	if !p.Active {
		p.Since = now.UTC()
	}
	p.Active = true
	p.By = by
	p.Reason = reason
}

// End ends an active pause.
func (p *Pause) End(now time.Time) {
	past := slices.Insert(p.Past, 0, Span{p.Since, now.UTC()})
	*p = Pause{Version: p.Version, Past: past[:min(len(past), maxRecent)]}
}

// bounds returns the times at which the job was paused or resumed.
func (p *Pause) bounds() []time.Time {
	bounds := []time.Time{p.Since}
	for _, s := range p.Past {
		bounds = append(bounds, s.From, s.Until)
	}
	return bounds
}

// Covers reports whether the job is paused, or was paused at tick.
func (p *Pause) Covers(tick time.Time) bool { return p.Active || p.WasActive(tick) }

// WasActive reports whether the job was paused at tick.
func (p *Pause) WasActive(tick time.Time) bool {
	isInside := func(s Span) bool { return !tick.Before(s.From) && tick.Before(s.Until) }
	return p.Active && !tick.Before(p.Since) || slices.ContainsFunc(p.Past, isInside)
}
