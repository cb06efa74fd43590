// Package admin is a web UI for the locks of one or more backends: what is stuck, who holds it and since when, who is
// waiting, and whether to force-release it. It also shows the runs of scheduled jobs and their outstanding ticks, lets
// operators rerun or dismiss a tick and pause a job, and exports metrics. [Page] is the http.Handler. Mount it under a path
// that ends with "/":
//
//	page := admin.New(nil, admin.Store{Name: "redis-main", Client: locks})
//	defer page.Close()
//	mux.Handle("/admin/locks/", page)
//
// It has no authentication: whoever can reach it can read all lock names, notes and errors of jobs. The command pawl
// serve adds a login.
package admin

import (
	"log/slog"
	"net/http"
	"path"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// Store is one backend to show.
type Store struct {
	Name   string       // shown on the page
	Client *pawl.Client // remains the caller's; its backend must support Inspect and List

	// URL and Prefix are the --backend and --prefix of the pawl commands that the page offers; empty ones are left out.
	// Include parameters such as the layout. A password in the URL's user information is removed.
	URL    string
	Prefix string
}

// Options configure a Page. The zero value and nil are the defaults.
type Options struct {
	// Breaker returns the name of the user who sent a request if that user may force-release locks, rerun and dismiss
	// ticks, and pause and resume jobs, and "" otherwise. The name is logged, and stored with a pause. nil makes the page
	// read-only. It is called for every page request, possibly concurrently.
	Breaker func(*http.Request) string

	// Hosts are the host names under which the page is served, besides localhost and IP addresses. Others are refused,
	// to prevent DNS rebinding.
	Hosts []string

	Logger *slog.Logger // receives a record of every such action; nil: slog.Default()
}

// Page is the web UI, an [http.Handler]. It polls each backend once a second until Close, however many browsers view
// it, even none: that is how it learns a lock's usual hold time and previous holders.
type Page struct {
	opts  Options
	board *watch.Board
	serve http.Handler
	done  chan struct{}
	once  sync.Once
}

// New starts polling the backends. It does not block: a backend that fails shows its error on the page.
func New(o *Options, backends ...Store) *Page {
	p := &Page{done: make(chan struct{})}
	if o != nil {
		p.opts = *o
	}
	if p.opts.Logger == nil {
		p.opts.Logger = slog.Default()
	}
	var all []*watch.Backend
	for _, s := range backends {
		all = append(all, &watch.Backend{Name: s.Name, URL: withoutPassword(s.URL), KeyPrefix: s.Prefix,
			Client: s.Client})
	}
	p.board = watch.New(all...)
	p.serve = p.secure(http.HandlerFunc(p.route))
	return p
}

// Close stops polling, ends all event streams, and waits a few seconds at most for reads in flight. Close the clients
// afterwards.
func (p *Page) Close() {
	p.once.Do(func() { close(p.done) })
	p.board.Close()
}

// ServeHTTP serves the page and its resources. It routes by the last element of the path, so it works under any prefix.
func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) { p.serve.ServeHTTP(w, r) }

func (p *Page) route(w http.ResponseWriter, r *http.Request) {
	last := path.Base(r.URL.Path)
	if r.URL.Path == "" || r.URL.Path[len(r.URL.Path)-1] == '/' {
		last = ""
	}
	isAction := last == "break" || actionLabels[last] != ""
	if r.Method != http.MethodGet && r.Method != http.MethodHead && !(isAction && r.Method == http.MethodPost) {
		http.Error(w, "only GET", http.StatusMethodNotAllowed)
		return
	}
	switch last {
	case "":
		p.page(w, r, overview)
	case "lock":
		p.page(w, r, oneLock)
	case "job":
		p.page(w, r, oneJob)
	case actionRerun, actionDismiss, actionPause, actionResume:
		p.serveJobAction(w, r, last)
	case "break":
		p.serveForceRelease(w, r)
	case "live":
		p.live(w, r)
	case "locks.json":
		p.json(w, r)
	case "jobs.json":
		p.serveJobs(w, r)
	case "metrics":
		p.metrics(w)
	case "healthz":
		w.Write([]byte("ok\n"))
	case "readyz":
		p.ready(w)
	case "page.css", "page.js", "icon.svg":
		w.Header().Set("Cache-Control", "no-cache") // An upgrade changes them together with the page.
		http.ServeFileFS(w, r, assets, "assets/"+last)
	default:
		http.NotFound(w, r)
	}
}

// ready reports whether any backend responds. One that fails must not take down the page that reports its failure.
func (p *Page) ready(w http.ResponseWriter) {
	for _, s := range p.board.Backends {
		if s.State().Available() {
			w.Write([]byte("ok\n"))
			return
		}
	}
	http.Error(w, "no backend is available", http.StatusServiceUnavailable)
}

// streamWriteTimeout is how long a browser may take to read one event.
const streamWriteTimeout = 10 * time.Second

// actionTimeout bounds a force-release, or an action on a job.
const actionTimeout = 10 * time.Second
