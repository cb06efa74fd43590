package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// This file formats a typeSurvey for the page.

// values returns what the template's section refers to.
func (s *typeSurvey) values() map[string]any {
	var length time.Duration
	for _, l := range s.loads {
		length = max(length, l.length)
	}

	return map[string]any{
		"Table": s.table(), "Clients": typesClients, "Connections": advisoryConnections,
		"Length": length.Seconds(), "Deadline": typesDeadline.Seconds(), "CrowdDeadline": crowdDeadline.Seconds(),
		"RoundTrip": fmt.Sprintf("%.1f ms", s.roundTrip.Seconds()*1000), "Versions": strings.Join(s.versions, ", "),
		"Redisson": artifactVersion("redisson"), "Curator": artifactVersion("curator-recipes"),
	}
}

func (s *typeSurvey) table() string {
	headers := []string{"load"}
	for _, c := range s.columns {
		headers = append(headers, c.title)
	}

	t := newTable(headers...)
	for _, l := range s.loads {
		for _, mode := range l.modes() {
			cells := []string{l.title(mode)}
			for _, c := range s.columns {
				cells = append(cells, s.cellText(c, l, mode))
			}
			t.add(cells...)
		}
	}
	return t.String()
}

// cellText returns a figure, in bold if it beats the other library on the same backend.
func (s *typeSurvey) cellText(c typeColumn, l typeLoad, mode lockMode) string {
	own := s.figure(c, l, mode)
	for _, rival := range s.columns {
		other := s.figure(rival, l, mode)
		if rival.kind == c.kind && other.ranked && own.beats(other) {
			return "**" + own.text + "**"
		}
	}
	return own.text
}

func (s *typeSurvey) figure(c typeColumn, l typeLoad, mode lockMode) figure {
	result, measured := s.results[typeCell{c, l}]
	t := l.tally(result.calls, mode)
	switch {
	case errors.Is(result.err, errTooManyHolders):
		return figure{text: "too many holders"}
	case result.err != nil, t.failures > 0 && t.failures == t.calls:
		return figure{text: "failed"}
	case !measured, t.calls == 0:
		return noFigure
	case t.served == 0:
		return figure{text: "none", ranked: true}
	}

	share := fmt.Sprint(100*t.served/t.calls, " %") // rounded down
	switch {
	case mode == modeWrite:
		share = fmt.Sprint(t.served, " of ", t.calls)
	case t.served == t.calls:
		share = "all"
	}

	// The score is the number of served calls. The time is a small fraction of an hour, so it only breaks a tie.
	if l.crowd > 0 {
		return figure{share + " in " + shortTime(t.lastFinished), float64(t.served) - t.lastFinished.Hours(), true}
	}
	return figure{share + ", " + shortTime(t.medianWait), float64(t.served) - t.medianWait.Hours(), true}
}

// title describes the calls of the load that have this mode.
func (l typeLoad) title(mode lockMode) string {
	calls := fmt.Sprintf("%g calls/s of %s", l.rate, milliseconds(l.work))
	if l.crowd > 0 {
		crowd := float64(l.crowd)
		calls = fmt.Sprintf("%s calls of %s at once", bench.Number(&crowd, 0), milliseconds(l.work))
	}
	if l.clients != typesClients {
		calls += fmt.Sprintf(", %d clients", l.clients)
	}

	switch {
	case mode == modePermit:
		return fmt.Sprintf("%d permits: %s", l.permits, calls)
	case mode == modeTryPermit:
		return fmt.Sprintf("%d permits, `TryDo`: %s", l.permits, calls)
	case mode == modeFair:
		return "fair lock: " + calls
	case mode == modeWrite:
		return "those writers"
	case l.writes > 0:
		return fmt.Sprintf("readers: %s, of which %g %% write", calls, 100*l.writes)
	}
	return "readers: " + calls
}

func shortTime(d time.Duration) string {
	if rounded := d.Round(time.Millisecond); rounded < time.Second {
		return milliseconds(rounded)
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
