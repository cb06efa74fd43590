package admin

import (
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

//go:embed assets
var assets embed.FS

const rows = 50 // per page

// pageKind is what a page is about.
type pageKind int

const (
	overview pageKind = iota
	oneLock
	oneJob
)

// pageData is what one request shows: a snapshot, filtered by the query.
type pageData struct {
	*watch.View // of the selected backend, or of all
	Whole       *watch.View
	stopped     time.Time // if it is not zero, times are shown as they were then: see asOf
	Live        bool      // the browser fills in the times, so that their passing does not count as a change
	kind        pageKind
	Breaker     string
	Query       url.Values

	Backend *watch.Backend // nil: all
	In      string         // a name prefix
	Search  string
	Found   []watch.Row // all rows that match
	Shown   []watch.Row
	From    int

	FoundJobs []watch.Job // all that match, in the order of Jobs

	Name      string        // of one lock or job
	Read      watch.Reading // of that
	Current   bool          // Row or Job is its present state, also if nil
	Row       *watch.Row
	Past      []watch.Past
	HoldID    string      // of the hold to force-release
	Hold      *watch.Hold // nil if the lock does not have that hold
	FormError string
	Reason    string // as it was typed

	Job        *watch.Job
	Action     string      // on the job, to confirm
	Subject    string      // of Action: see subjectOf
	Tick       pawl.JobRun // the attempt that Subject names, if Action is on a tick
	Impossible bool        // the action cannot be confirmed, because of FormError
}

func (p *Page) pageData(r *http.Request, kind pageKind) *pageData {
	q := r.URL.Query()
	v := p.board.View()
	s := &pageData{View: v, Whole: v, kind: kind, Query: q, In: q.Get("in"), Search: strings.TrimSpace(q.Get("q"))}
	if p.opts.Breaker != nil {
		s.Breaker = p.opts.Breaker(r)
	}
	if at := slices.IndexFunc(s.Backends, func(x *watch.Backend) bool { return x.Name == q.Get("store") }); at >= 0 {
		s.Backend = s.Backends[at]
		s.View = v.Of(s.Backend)
	}
	if kind != overview {
		s.Name = q.Get("name")
	}
	switch {
	case s.notFound() != "":
	case kind == overview:
		s.wantSearched()
		s.selectRows()
		s.selectJobs()
	case kind == oneJob:
		s.findJob()
	default:
		s.Backend.Want(s.Name)
		s.findLock()
	}
	return s
}

// findLock looks up the last known state of the page's lock.
func (s *pageData) findLock() {
	s.Read = s.Backend.LastRead(s.Name) // This is first, since a poll may end between the two calls.
	s.Row, s.Past = s.Find(s.Backend, s.Name), s.Backend.Past(s.Name)
	if s.Row != nil {
		s.Read = s.Row.Reading()
	}
	s.Current = s.States[s.Backend].Current(s.Read)
}

// findJob is findLock for the page's job.
func (s *pageData) findJob() {
	s.Read = s.Backend.LastJobRead(s.Name)
	s.Job = s.Backend.Job(s.Name)
	if s.Job != nil {
		s.Read = s.Job.Reading()
	}
	s.Current = s.States[s.Backend].Current(s.Read)
}

// hasSeveralBackends reports whether a name alone may be ambiguous.
func (s *pageData) hasSeveralBackends() bool { return len(s.Whole.Backends) > 1 }

func (s *pageData) showsAllHolders() bool { return s.Query.Get("holders") == "all" }

// selectHold picks the hold to force-release.
func (s *pageData) selectHold(id string) {
	s.HoldID, s.Hold = id, nil
	if s.Row == nil {
		return
	}
	if at := slices.IndexFunc(s.Row.Holds, func(h watch.Hold) bool { return h.ID == id }); at >= 0 {
		s.Hold = &s.Row.Holds[at]
	}
}

// notFound says why the request names nothing that can be shown, or returns "".
func (s *pageData) notFound() string {
	var names []string
	for _, x := range s.Whole.Backends {
		names = append(names, watch.Plain(x.Name))
	}
	switch store := s.Query.Get("store"); {
	case s.Backend == nil && (store != "" || s.kind != overview):
		return fmt.Sprintf("No backend is called %.100q. Choose one of these: %s.", store, strings.Join(names, ", "))
	case s.kind != overview && s.Name == "":
		return "The address has no name of a lock or job. Add it as the parameter name."
	}
	return ""
}

// refuseUnknown responds and returns true if the request names nothing that can be shown.
func (s *pageData) refuseUnknown(w http.ResponseWriter) bool {
	why := s.notFound()
	if why != "" {
		http.Error(w, why, http.StatusNotFound)
	}
	return why != ""
}

// wantSearched has the search text polled as a name, since the last listing may be a minute old.
func (s *pageData) wantSearched() {
	if s.Search == "" {
		return
	}
	for _, x := range s.Backends {
		x.Want(s.Search)
		x.Job(s.Search)
	}
}

// exactFirst moves the entries whose name is the search text to the front, and keeps the order otherwise.
func exactFirst[T any](entries []T, search string, name func(T) string) {
	rank := func(entry T) int {
		if name(entry) == search {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(entries, func(a, b T) int { return rank(a) - rank(b) })
}

// selectRows picks the rows of one page.
func (s *pageData) selectRows() {
	s.Found = s.Rows
	if s.In != "" || s.Search != "" {
		s.Found = nil
		want := strings.ToLower(s.Search)
		for _, r := range s.Rows {
			if strings.HasPrefix(r.Name, s.In) && (want == "" || matches(r, want)) {
				s.Found = append(s.Found, r)
			}
		}
		exactFirst(s.Found, s.Search, func(r watch.Row) string { return r.Name })
	}
	s.From, _ = strconv.Atoi(s.Query.Get("from"))
	if s.From < 0 || s.From >= len(s.Found) {
		s.From = 0
	}
	s.Shown = s.Found[s.From:min(s.From+rows, len(s.Found))]
	for _, r := range s.Shown {
		r.Backend.Want(r.Name)
	}
}

// contains reports whether a text has the lower-case want, as it is stored or as it is shown.
func contains(text, want string) bool {
	return strings.Contains(strings.ToLower(text), want) || strings.Contains(strings.ToLower(watch.Plain(text)), want)
}

func matches(r watch.Row, want string) bool {
	has := func(s string) bool { return contains(s, want) }
	who := func(h pawl.Holder) bool { return has(h.Label) || has(h.Host) || has(h.Note) || isProcess(h, want) }
	return has(r.Name) || slices.ContainsFunc(r.Holds, func(h watch.Hold) bool { return who(h.Holder) }) ||
		slices.ContainsFunc(r.Queue, who)
}

// isProcess reports whether the lower-case want is the process ID of h, alone or after the words that a table shows before it.
// A part of the number does not count, or a search for an order's number would find unrelated locks.
func isProcess(h pawl.Holder, want string) bool {
	return strings.HasSuffix(strings.ToLower(watch.Who(h)+" "+watch.Where(h)), " "+want)
}

// page serves a whole HTML page.
func (p *Page) page(w http.ResponseWriter, r *http.Request, kind pageKind) {
	s := p.pageData(r, kind)
	if s.refuseUnknown(w) {
		return
	}
	if !followsAction(r) {
		s.Query.Del("outcome")
	}
	s.write(w, http.StatusOK)
}

func (s *pageData) write(w http.ResponseWriter, status int) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	s.document().Render(w)
}

// part is a piece of the page that is replaced when it changes.
type part struct {
	id   string
	node g.Node
	rows []part // of a table body, which is replaced as a whole if its set of rows changes
	body bool
}

// parts returns the parts of the page.
func (s *pageData) parts() []part {
	out := []part{{id: "title", node: s.title()}, {id: "stores", node: s.backends()},
		{id: "failures", node: s.failures()}, {id: "answer", node: s.summary()}}
	switch s.kind {
	case oneJob:
		return append(out, part{id: "runs", node: s.recentRuns()}, part{id: "outcome", node: s.outcome()})
	case oneLock:
		if s.HoldID != "" {
			out = append(out, part{id: "renewed", node: s.renewed()}, part{id: "effect", node: s.effect()})
		}
		return append(out, part{id: "queue", node: s.queue()}, part{id: "more", node: s.more()})
	}
	return append(out, part{id: "names", node: s.names()}, part{id: "foot", node: s.foot()},
		part{id: "jobs", node: s.jobs()}, s.body("hurting", s.Troubled()), s.body("quiet", s.Healthy()))
}

// body is a body of the table.
func (s *pageData) body(name string, rows []watch.Row) part {
	out, inside := part{id: name, body: true}, nodes{id(name)}
	for _, r := range rows {
		row := part{id: elementID(r.Backend, r.Name), node: s.row(r)}
		out.rows, inside = append(out.rows, row), append(inside, row.node)
	}
	out.node = el("tbody", inside...)
	return out
}

// html returns the part as text.
func (x part) html() string {
	var b strings.Builder
	x.node.Render(&b) // a Builder never fails
	return b.String()
}

// Troubled returns the stuck and warning rows with which this page begins, and Healthy the others.
func (s *pageData) Troubled() []watch.Row { return s.Shown[:s.split()] }
func (s *pageData) Healthy() []watch.Row  { return s.Shown[s.split():] }

func (s *pageData) split() int {
	at := slices.IndexFunc(s.Shown, func(r watch.Row) bool { return r.Severity == watch.Normal })
	if at < 0 {
		return len(s.Shown)
	}
	return at
}

// Title is for the browser's tab.
func (s *pageData) Title() string {
	switch {
	case s.kind != overview && s.hasSeveralBackends():
		return watch.Plain(s.Name) + " in " + s.Backend.Name + " · pawl"
	case s.kind != overview:
		return watch.Plain(s.Name) + " · pawl"
	case len(s.Failed()) > 0:
		return s.Failed()[0].Name + " " + s.States[s.Failed()[0]].Summary() + " · pawl"
	case s.Stuck > 0:
		return strconv.Itoa(s.Stuck) + " stuck · pawl"
	case s.JobsNeedingAttention > 0:
		return s.jobTrouble() + " · pawl"
	}
	return "pawl"
}

// link returns a relative URL.
func link(to string, q url.Values) string { return cmp.Or(to, ".") + "?" + q.Encode() }

// With returns the URL of the first page of this view, with some parameters changed. The arguments are pairs of a key
// and a value, and an empty value removes its key.
func (s *pageData) With(pairs ...string) string {
	q := url.Values{}
	for _, k := range []string{"store", "in", "q", "jobs"} {
		if v := s.Query.Get(k); v != "" && s.kind == overview {
			q.Set(k, v)
		}
	}
	for pair := range slices.Chunk(pairs, 2) {
		q.Del(pair[0])
		if pair[1] != "" {
			q.Set(pair[0], pair[1])
		}
	}
	return link("", q)
}

// To returns the URL of a lock's page, or of the force-release of one of its holds. Both keep showing all holders.
func (s *pageData) To(view string, l *watch.Lock, hold string) string {
	q := url.Values{"store": {l.Backend.Name}, "name": {l.Name}}
	if hold != "" {
		q.Set("hold", hold)
	}
	if s.showsAllHolders() {
		q.Set("holders", "all")
	}
	return link(view, q)
}

// Stream returns the URL of this page's event stream.
func (s *pageData) Stream() string {
	q := url.Values{}
	for _, k := range []string{"store", "name", "in", "q", "from", "jobs", "holders", "outcome", "of"} {
		if v := s.Query.Get(k); v != "" {
			q.Set(k, v)
		}
	}
	switch s.kind {
	case oneJob:
		q.Set("job", "1")
	case oneLock:
		q.Set("lock", "1")
	}
	if s.HoldID != "" {
		q.Set("hold", s.HoldID)
	}
	return link("live", q)
}

// elementID returns an HTML id that is unique to a lock or a hold of a backend, whatever bytes its name has.
func elementID(x *watch.Backend, name string) string {
	sum := sha256.Sum256([]byte(x.Name + "\x00" + name))
	return "l" + hex.EncodeToString(sum[:10])
}
