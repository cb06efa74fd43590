package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// The schema of locks.json. Unknown times and counts are omitted. Bytes of a name that are not valid UTF-8 become U+FFFD.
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
		Held  *int      `json:"held,omitempty"` // a lower bound if Error is set
		Seen  time.Time `json:"seen,omitzero"`
		Error string    `json:"error,omitempty"` // why its locks are missing or out of date
	}
	lockJSON struct {
		Backend   string       `json:"store"`
		Name      string       `json:"name"`
		Kind      string       `json:"kind"`
		State     string       `json:"state,omitempty"` // stuck, odd, unknown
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

// stateUnknown is the state of a lock or a job of which only an old reading is known.
const stateUnknown = "unknown"

func holder(h pawl.Holder) holderJSON {
	return holderJSON{ID: h.ID, Label: h.Label, Host: h.Host, PID: h.PID, Note: h.Note, Token: h.Token,
		Permits: h.Permits, Since: h.Since}
}

// json serves the data of the page, with the same query parameters.
func (p *Page) json(w http.ResponseWriter, r *http.Request) {
	s := p.pageData(r, overview)
	if s.refuseUnknown(w) {
		return
	}
	all := s.Whole
	a := listJSON{At: s.At, Stuck: all.Stuck, Waiting: all.Waiting, Total: len(s.Found), From: s.From, Locks: []lockJSON{}}
	for _, x := range all.Backends {
		st, held := all.States[x], all.Counts[x]
		one := backendJSON{Name: x.Name, Seen: st.LastSuccess}
		if st.Shows(float64(held)) {
			one.Held = &held
		}
		if err := st.LocksMissing(); err != nil {
			one.Error = err.Error()
		}
		a.Backends = append(a.Backends, one)
	}
	for _, row := range s.Shown {
		l := lockJSON{Backend: row.Backend.Name, Name: row.Name, Kind: row.Kind, State: row.Severity.String(),
			Limit: row.Limit, Remark: row.Remark.At(s.At), UsualHold: row.UsualHold.Seconds(), Waiters: row.Waiters,
			Holders: []holderJSON{}}
		if row.Stale {
			l.State = stateUnknown
		}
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
	v := p.board.ViewForAlerts()
	type sums struct{ waiting, stuck, late, first float64 }
	all := map[*watch.Backend]*sums{}
	for _, s := range v.Backends {
		all[s] = &sums{}
	}
	for _, r := range v.Rows {
		if r.Stale {
			continue
		}
		sum := all[r.Backend]
		if !r.Standby && r.Waiters > 0 {
			sum.waiting += float64(r.Waiters)
			sum.first = max(sum.first, v.At.Sub(r.Queued).Seconds())
		}
		if r.Severity == watch.Stuck {
			sum.stuck++
		}
		if slices.ContainsFunc(r.Holds, func(h watch.Hold) bool { return h.Liveness() == watch.Overdue }) {
			sum.late++
		}
	}

	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	gauge := func(name, help string, of func(*watch.Backend) (value float64, known bool)) {
		fmt.Fprintf(w, "# HELP %s %s\n# TYPE %s gauge\n", name, help, name)
		for _, s := range v.Backends {
			if value, known := of(s); known {
				fmt.Fprintf(w, "%s{store=\"%s\"} %s\n", name, labelEscaper.Replace(s.Name), strconv.FormatFloat(value, 'f', -1, 64))
			}
		}
	}
	ofLocks := func(name, help string, of func(*watch.Backend) float64) {
		gauge(name, help, func(s *watch.Backend) (float64, bool) { return of(s), v.States[s].Shows(of(s)) })
	}

	gauge("pawl_store_up", "Whether the backend can be read. It may still refuse locks.",
		func(s *watch.Backend) (float64, bool) { return oneIf(v.States[s].Available()), true })
	gauge("pawl_store_listed", "Whether all locks are known. If not, their gauges are lower bounds, and absent instead of 0.",
		func(s *watch.Backend) (float64, bool) { return oneIf(v.States[s].LocksMissing() == nil), true })
	ofLocks("pawl_store_locks", "Locks that are held.", func(s *watch.Backend) float64 { return float64(v.Counts[s]) })
	ofLocks("pawl_store_waiting", "Waiters, not counting election candidates and the idle nodes of schedules.",
		func(s *watch.Backend) float64 { return all[s].waiting })
	ofLocks("pawl_store_stuck", "Locks that keep callers waiting or turn them away, and do not change hands.",
		func(s *watch.Backend) float64 { return all[s].stuck })
	ofLocks("pawl_store_unrenewed", "Locks whose holder did not renew in time.",
		func(s *watch.Backend) float64 { return all[s].late })
	ofLocks("pawl_store_first_wait_seconds", "Age of the oldest waiter.", func(s *watch.Backend) float64 { return all[s].first })
	gauge("pawl_store_jobs_unread", "Whether the backend responds, but some of its jobs cannot be read.",
		func(s *watch.Backend) (float64, bool) {
			st := v.States[s]
			return oneIf(st.Err == nil && st.Jobs.Err != nil), !st.ListsJobs()
		})
	writeJobMetrics(w, v)
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
