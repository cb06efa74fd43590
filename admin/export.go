package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// The schema of locks.json. Unknown times are omitted. Bytes of a name that are not valid UTF-8 become U+FFFD.
type (
	listJSON struct {
		At       time.Time     `json:"at"`
		Stuck    int           `json:"stuck"`
		Waiting  int           `json:"waiting"`
		Backends []backendJSON `json:"stores"`
		Total    int           `json:"total"` // locks that match the query
		From     int           `json:"from"`
		Locks    []lockJSON    `json:"locks"`
	}
	backendJSON struct {
		Name  string    `json:"name"`
		Held  int       `json:"held"`
		Seen  time.Time `json:"seen,omitzero"`
		Error string    `json:"error,omitempty"`
	}
	lockJSON struct {
		Backend   string       `json:"store"`
		Name      string       `json:"name"`
		Kind      string       `json:"kind"`
		State     string       `json:"state,omitempty"` // stuck, odd
		Remark    string       `json:"remark,omitempty"`
		Limit     int          `json:"limit,omitempty"`
		UsualHold float64      `json:"usual_seconds,omitempty"`
		Waiters   int          `json:"waiters"` // -1: not known
		Holders   []holderJSON `json:"holders"`
		Queue     []holderJSON `json:"line,omitempty"`
	}
	holderJSON struct {
		ID      string    `json:"id"`
		Label   string    `json:"label,omitempty"`
		Host    string    `json:"host,omitempty"`
		PID     int       `json:"pid,omitempty"`
		Note    string    `json:"note,omitempty"`
		Token   int64     `json:"token,omitempty"`
		Permits int       `json:"permits,omitempty"`
		Since   time.Time `json:"since,omitzero"`
		Until   time.Time `json:"until,omitzero"`
		Renewed time.Time `json:"renewed,omitzero"`
	}
)

func holder(h pawl.Holder) holderJSON {
	return holderJSON{ID: h.ID, Label: h.Label, Host: h.Host, PID: h.PID, Note: h.Note, Token: h.Token,
		Permits: h.Permits, Since: h.Since}
}

// json serves the data of the page, with the same query parameters.
func (p *Page) json(w http.ResponseWriter, r *http.Request) {
	s := p.pageData(r, overview)
	a := listJSON{At: s.At, Stuck: s.Stuck, Waiting: s.Waiting, Total: len(s.Found), From: s.From, Locks: []lockJSON{}}
	for _, x := range s.Backends {
		st := s.States[x]
		one := backendJSON{Name: x.Name, Held: s.Counts[x], Seen: st.LastSuccess}
		if err := cmp.Or(st.Err, st.Unread); err != nil {
			one.Error = err.Error()
		}
		a.Backends = append(a.Backends, one)
	}
	for _, row := range s.Shown {
		l := lockJSON{Backend: row.Backend.Name, Name: row.Name, Kind: row.Kind, State: row.Severity.String(),
			Limit: row.Limit, Remark: row.Remark.At(s.At), UsualHold: row.UsualHold.Seconds(), Waiters: row.Waiters,
			Holders: []holderJSON{}}
		for _, h := range row.Holds {
			one := holder(h.Holder)
			one.Until, one.Renewed = h.Until, h.Renewed
			l.Holders = append(l.Holders, one)
		}
		for _, h := range row.Queue {
			l.Queue = append(l.Queue, holder(h))
		}
		a.Locks = append(a.Locks, l)
	}
	writeJSON(w, a)
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	data, err := json.Marshal(v)
	if err != nil { // a backend reported a time beyond the year 9999
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Write(append(escapeUnprintable(data), '\n'))
}

// escapeUnprintable rewrites the C1, bidirectional and other invisible characters that encoding/json leaves in strings
// as \u escapes. The decoded value is the same, and the text is safe to print in a terminal.
func escapeUnprintable(data []byte) (out []byte) {
	for _, r := range string(data) {
		if unicode.IsPrint(r) {
			out = utf8.AppendRune(out, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	return out
}

// metrics serves, in Prometheus's text format, what only the backends know. Each process reports its own locks through
// package pawlotel.
func (p *Page) metrics(w http.ResponseWriter) {
	v := p.board.Peek()
	type sums struct {
		waiting, stuck, late int
		first                float64
	}
	all := map[*watch.Backend]*sums{}
	for _, s := range p.board.Backends {
		all[s] = &sums{}
	}
	for _, r := range v.Rows {
		sum := all[r.Backend]
		if !r.Standby && r.Waiters > 0 {
			sum.waiting += r.Waiters
			sum.first = max(sum.first, v.At.Sub(r.Queued).Seconds())
		}
		if r.Severity == watch.Stuck {
			sum.stuck++
		}
		if slices.ContainsFunc(r.Holds, func(h watch.Hold) bool { return h.Liveness(v.At) == watch.Overdue }) {
			sum.late++
		}
	}
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	for _, m := range []struct {
		name, help string
		of         func(*watch.Backend) any
	}{
		{"pawl_store_up", "Whether the backend can be read. It may still refuse locks.", func(s *watch.Backend) any {
			if st := v.States[s]; st.Err != nil || st.LastSuccess.IsZero() {
				return 0
			}
			return 1
		}},
		{"pawl_store_locks", "Locks that are held.", func(s *watch.Backend) any { return v.Counts[s] }},
		{"pawl_store_waiting", "Waiters, not counting election candidates and the idle nodes of schedules.",
			func(s *watch.Backend) any { return all[s].waiting }},
		{"pawl_store_stuck", "Locks that keep callers waiting or turn them away, and do not change hands.",
			func(s *watch.Backend) any { return all[s].stuck }},
		{"pawl_store_unrenewed", "Locks whose holder did not renew in time.",
			func(s *watch.Backend) any { return all[s].late }},
		{"pawl_store_first_wait_seconds", "Age of the oldest waiter.",
			func(s *watch.Backend) any { return all[s].first }},
		{"pawl_store_jobs_unread", "Whether the backend responds, but some of its jobs cannot be read.",
			func(s *watch.Backend) any { return oneIf(v.States[s].Err == nil && v.States[s].JobsUnread != nil) }},
	} {
		fmt.Fprintf(w, "# HELP %s %s\n# TYPE %s gauge\n", m.name, m.help, m.name)
		for _, s := range p.board.Backends {
			fmt.Fprintf(w, "%s{store=\"%s\"} %v\n", m.name, labelEscaper.Replace(s.Name), m.of(s))
		}
	}
	writeJobMetrics(w, v.Jobs)
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
