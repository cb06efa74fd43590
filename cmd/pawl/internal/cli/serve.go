package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
)

const exitBusy = 73 // the address is in use

type serveOptions struct {
	listen      string
	logins      string
	allowUnlock bool
	cert, key   string
	page        admin.Options
}

func newServe(g *globals) *cobra.Command {
	o := &serveOptions{}
	c := &cobra.Command{
		Use:   "serve [[NAME=]URL...]",
		Short: "Show the locks in a browser",
		Long: `Show the locks of one or more stores in a browser: what is stuck, who holds it,
since when, who is blocked, and whether to break it.

Each URL names a store, as for --backend, and NAME what the page calls it.
Without one it is the store of --backend. A store that does not answer shows
its error on the page, and the others go on.

Anybody on this machine can read the page, and nobody else. --auth-file asks
for a login, and --allow-unlock lets those who have one break holds.

The same data is at /locks.json, and /metrics is for Prometheus.`,
		Example: `  pawl serve
  pawl serve main=redis://localhost:6379 orders=postgres://localhost/orders`,
		RunE: func(c *cobra.Command, args []string) error { return serve(c.Context(), g, o, args) },
	}
	f := c.Flags()
	f.StringVar(&o.listen, "listen", "127.0.0.1:7295", "the `ADDRESS` of the page")
	f.StringSliceVar(&o.page.Hosts, "host", nil,
		"a `NAME` by which browsers call the page, beside localhost and IP addresses")
	f.StringVar(&o.logins, "auth-file", "", "let in only who is in this `FILE`, made by 'htpasswd -B'")
	f.BoolVar(&o.allowUnlock, "allow-unlock", false, "let who has logged in break holds")
	f.StringVar(&o.cert, "tls-cert", "", "serve HTTPS with the certificates in this `FILE`")
	f.StringVar(&o.key, "tls-key", "", "and their key in this `FILE`")
	c.MarkFlagsRequiredTogether("tls-cert", "tls-key")
	return c
}

func serve(ctx context.Context, g *globals, o *serveOptions, args []string) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if o.allowUnlock && o.logins == "" {
		return usage("--allow-unlock needs --auth-file: whoever breaks a hold must have logged in")
	}
	var doors logins
	if o.logins != "" {
		var err error
		if doors, err = readLogins(o.logins); err != nil {
			return usage("--auth-file: %v", err)
		}
	}
	stores, err := g.stores(args)
	if err != nil {
		return err
	}
	for _, s := range stores {
		defer s.Client.Close()
	}
	at, err := net.Listen("tcp", o.listen)
	if errors.Is(err, syscall.EADDRINUSE) {
		return &failure{code: exitBusy, text: fmt.Sprintf("serve: %s is in use: choose another with --listen",
			o.listen)}
	} else if err != nil {
		return usage("--listen: %v", err)
	}
	if o.allowUnlock {
		o.page.Breaker = func(r *http.Request) string { user, _, _ := r.BasicAuth(); return user }
	}
	o.page.Logger = slog.New(slog.NewTextHandler(g.say.w, nil))
	if g.say.format == "json" {
		o.page.Logger = slog.New(slog.NewJSONHandler(console.JSONWriter{Writer: g.say.w}, nil))
	}
	page := admin.New(&o.page, stores...)
	defer page.Close()
	srv := &http.Server{Handler: page, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute,
		MaxHeaderBytes: 64 << 10}
	if doors != nil {
		srv.Handler = doors.guard(page)
	}
	g.introduce(at.Addr(), o)
	ended := make(chan error, 1)
	go func() {
		if o.cert != "" {
			ended <- srv.ServeTLS(at, o.cert, o.key)
		} else {
			ended <- srv.Serve(at)
		}
	}()
	select {
	case err := <-ended:
		return usage("serve: %v", err) // certificates that cannot be read
	case <-ctx.Done():
	}
	page.Close() // which ends the live pages
	last, stop := context.WithTimeout(context.Background(), 5*time.Second)
	defer stop()
	srv.Shutdown(last)
	return nil
}

// introduce says where the page is, and who else can see it.
func (g *globals) introduce(at net.Addr, o *serveOptions) {
	scheme := "http"
	if o.cert != "" {
		scheme = "https"
	}
	g.say.note("the locks are at %s://%s/", scheme, at)
	if a, ok := at.(*net.TCPAddr); !ok || a.IP.IsLoopback() {
		return
	}
	if o.logins == "" {
		g.say.note("whoever reaches this address can read the names of all locks: --auth-file asks for a login")
	} else if o.cert == "" {
		g.say.note("logins travel in plain text: use --tls-cert, or a proxy that does HTTPS")
	}
}

// stores returns those to show. They connect when they are first asked.
func (g *globals) stores(args []string) ([]admin.Store, error) {
	if len(args) == 0 {
		url, err := g.url()
		if err != nil {
			return nil, err
		}
		args = []string{url}
	}
	var out []admin.Store
	seen := map[string]bool{}
	for _, arg := range args {
		name, url, ok := strings.Cut(arg, "=")
		if !ok || strings.ContainsAny(name, ":/?") {
			name, url = "", arg
		}
		if _, err := backend.Scheme(url); err != nil {
			return nil, storeFailure("open", err)
		}
		shown := backend.Redact(url)
		if name = cmp.Or(name, shown); seen[name] {
			return nil, usage("two stores are called %s: name them, as NAME=URL", name)
		}
		seen[name] = true
		out = append(out, admin.Store{Name: name, URL: shown,
			Client: pawl.New(&later{g: g, url: url, busy: make(chan struct{}, 1)})})
	}
	return out, nil
}
