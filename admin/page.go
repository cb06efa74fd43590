package admin

import (
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/watch"
)

//go:embed assets
var assets embed.FS

const rows = 50 // on one page

// scene is what a request sees: one moment, and a choice of it.
type scene struct {
	*watch.View
	Live    bool // times are left to the browser, so that nothing looks changed because time goes on
	Lock    bool // the page of one lock
	Breaker string
	Query   url.Values

	Store  *watch.Store // nil: all
	Stores []*watch.Store
	In     string // names that begin so
	Search string
	Found  []watch.Row // all that was chosen
	Shown  []watch.Row
	From   int

	Name  string // of one lock
	Row   *watch.Row
	Past  []watch.Past
	Hold  *watch.Hold // to break
	Wrong string
}

func (p *Page) scene(r *http.Request, lock bool) *scene {
	q := r.URL.Query()
	s := &scene{View: p.board.View(), Lock: lock, Query: q, Stores: p.board.Stores, In: q.Get("in"),
		Search: strings.TrimSpace(q.Get("q"))}
	if p.opts.Breaker != nil {
		s.Breaker = p.opts.Breaker(r)
	}
	if at := slices.IndexFunc(s.Stores, func(x *watch.Store) bool { return x.Name == q.Get("store") }); at >= 0 {
		s.Store = s.Stores[at]
	}
	if !lock {
		s.choose()
		return s
	}
	if s.Name = q.Get("name"); s.Store != nil && s.Name != "" && len(s.Name) <= 4096 {
		s.Store.Want(s.Name)
		s.Row, s.Past = s.Find(s.Store, s.Name), s.Store.Past(s.Name)
	}
	return s
}

// choose picks the rows of one page.
func (s *scene) choose() {
	s.Found = s.Rows
	if s.Store != nil || s.In != "" || s.Search != "" {
		s.Found = nil
		want := strings.ToLower(s.Search)
		for _, r := range s.Rows {
			if (s.Store == nil || r.Store == s.Store) && strings.HasPrefix(r.Name, s.In) &&
				(want == "" || matches(r, want)) {
				s.Found = append(s.Found, r)
			}
		}
	}
	s.From, _ = strconv.Atoi(s.Query.Get("from"))
	if s.From < 0 || s.From >= len(s.Found) {
		s.From = 0
	}
	s.Shown = s.Found[s.From:min(s.From+rows, len(s.Found))]
	for _, r := range s.Shown {
		r.Store.Want(r.Name)
	}
}

func matches(r watch.Row, want string) bool {
	has := func(s string) bool { return strings.Contains(strings.ToLower(s), want) }
	who := func(h pawl.Holder) bool { return has(h.Label) || has(h.Host) || has(h.Note) }
	return has(r.Name) || slices.ContainsFunc(r.Holds, func(h watch.Hold) bool { return who(h.Holder) }) ||
		slices.ContainsFunc(r.Line, who)
}

// page writes the whole page of a scene.
func (p *Page) page(w http.ResponseWriter, r *http.Request, view string) {
	s := p.scene(r, view == "lock")
	if s.Lock && (s.Store == nil || s.Name == "") {
		http.Error(w, "There is no such store, or no name.", http.StatusNotFound)
		return
	}
	s.write(w, http.StatusOK)
}

func (s *scene) write(w http.ResponseWriter, status int) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	s.document().Render(w)
}

// part is a piece of the page that is replaced when it changes.
type part struct {
	id   string
	node g.Node
	rows []part // of a body of the table, which is replaced if it has others than before
	body bool
}

// parts are all of them.
func (s *scene) parts() []part {
	out := []part{{id: "title", node: s.title()}, {id: "stores", node: s.stores()},
		{id: "failures", node: s.failures()}, {id: "answer", node: s.answer()}}
	if s.Lock {
		return append(out, part{id: "queue", node: s.queue()}, part{id: "more", node: s.more()})
	}
	return append(out, part{id: "names", node: s.names()}, part{id: "foot", node: s.foot()},
		s.body("hurting", s.Hurting()), s.body("quiet", s.Calm()))
}

// body is a body of the table.
func (s *scene) body(name string, rows []watch.Row) part {
	out, inside := part{id: name, body: true}, nodes{id(name)}
	for _, r := range rows {
		row := part{id: ident(r.Lock), node: s.row(r)}
		out.rows, inside = append(out.rows, row), append(inside, row.node)
	}
	out.node = el("tbody", inside...)
	return out
}

// html returns the part as text.
func (x part) html() string {
	var b strings.Builder
	x.node.Render(&b) // a Builder takes all
	return b.String()
}

// Hurting returns the rows on top, if they are on this page, and Calm the others.
func (s *scene) Hurting() []watch.Row { return s.Shown[:s.split()] }
func (s *scene) Calm() []watch.Row    { return s.Shown[s.split():] }

func (s *scene) split() int {
	at := slices.IndexFunc(s.Shown, func(r watch.Row) bool { return r.Trouble == watch.Quiet })
	if at < 0 {
		return len(s.Shown)
	}
	return at
}

// Title is for the browser's tab.
func (s *scene) Title() string {
	switch {
	case s.Lock:
		return watch.Plain(s.Name) + " · pawl"
	case s.Stuck > 0:
		return strconv.Itoa(s.Stuck) + " stuck · pawl"
	}
	return "pawl"
}

// link is a relative address with some of the query changed.
func link(to string, q url.Values) string { return cmp.Or(to, ".") + "?" + q.Encode() }

// With is this view with one more choice; from the first page of it.
func (s *scene) With(key, value string) string {
	q := url.Values{}
	for _, k := range []string{"store", "in", "q"} {
		if v := s.Query.Get(k); v != "" && !s.Lock {
			q.Set(k, v)
		}
	}
	if q.Set(key, value); value == "" {
		q.Del(key)
	}
	return link("", q)
}

// To returns the page of a lock, or the way to break one of its holds.
func (s *scene) To(view string, l *watch.Lock, hold string) string {
	q := url.Values{"store": {l.Store.Name}, "name": {l.Name}}
	if hold != "" {
		q.Set("hold", hold)
	}
	return link(view, q)
}

// Stream returns where this page's news come from.
func (s *scene) Stream() string {
	q := url.Values{}
	for k, v := range s.Query {
		q[k] = v
	}
	if q.Del("lock"); s.Lock {
		q.Set("lock", "1")
	}
	return link("live", q)
}

// ident is a name for an element that no other lock has, whatever bytes are in the names.
func ident(l *watch.Lock) string {
	sum := sha256.Sum256([]byte(l.Store.Name + "\x00" + l.Name))
	return "l" + hex.EncodeToString(sum[:10])
}
