package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

const exitBusy = 73 // the address is in use

type serveOptions struct {
	listen      string
	logins      string
	allowUnlock bool
	cert, key   string
	page        admin.Options
}

func newServe(g *cmdkit.Globals) *cobra.Command {
	o := &serveOptions{}
	c := &cobra.Command{
		Use:   "serve [[NAME=]URL...]",
		Short: "Show the locks in a browser",
		Long: `Show the locks of one or more backends in a browser: what is stuck, who holds it
since when, and who waits. The page also shows the runs of each scheduled job.

Each URL names a backend, as for --backend; NAME is what the page calls it. The
default is the backend of --backend. If one fails, the page shows its error and
the others keep working. With several backends, the file of --password-file has
a line NAME=PASSWORD for each one that needs a password.

By default every user of this machine can read the page, and nobody else.
--auth-file requires a login, and a change of that file takes effect at once.
--allow-unlock lets logged-in users force-release locks, rerun and dismiss
ticks, and pause and resume jobs.

/locks.json and /jobs.json have the same data, and /metrics is for Prometheus.`,
		Example: `  pawl serve
  pawl serve main=redis://localhost:6379 orders=postgres://localhost/orders`,
		RunE: func(c *cobra.Command, args []string) error { return serve(c.Context(), g, o, args) },
	}
	f := c.Flags()
	f.StringVar(&o.listen, "listen", "127.0.0.1:7295", "listen on this `ADDRESS`")
	f.StringSliceVar(&o.page.Hosts, "host", nil,
		"accept this host `NAME` in requests, besides localhost and IP addresses")
	f.StringVar(&o.logins, "auth-file", "", "require a login from this `FILE`, made by 'htpasswd -B'")
	f.BoolVar(&o.allowUnlock, "allow-unlock", false, "let logged-in users force-release locks and control jobs")
	f.StringVar(&o.cert, "tls-cert", "", "serve HTTPS with the certificates in this `FILE`")
	f.StringVar(&o.key, "tls-key", "", "the `FILE` with the key of --tls-cert")
	c.MarkFlagsRequiredTogether("tls-cert", "tls-key")
	return c
}

func serve(ctx context.Context, g *cmdkit.Globals, o *serveOptions, args []string) error {
	ctx, stop := process.CatchContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if o.allowUnlock && o.logins == "" {
		return exit.Usagef("--allow-unlock needs --auth-file: force-releasing requires a login")
	}
	o.page.Logger = g.Log.Logger()
	var users *loginFile
	if o.logins != "" {
		var err error
		users, err = openLogins(o.logins, o.page.Logger)
		if err != nil {
			return exit.Usagef("--auth-file: %v", err)
		}
	}
	var tlsConfig *tls.Config
	if o.cert != "" {
		pair, err := textfile.FollowKeyPair(o.cert, o.key)
		if err != nil {
			return exit.Usagef("--tls-cert and --tls-key: %v", err)
		}
		tlsConfig = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return pair(), nil }}
	}
	stores, err := storesOf(g, args)
	if err != nil {
		return err
	}
	for _, s := range stores {
		defer s.Client.Close()
	}
	at, err := net.Listen("tcp", o.listen)
	if errors.Is(err, syscall.EADDRINUSE) {
		return &exit.Failure{Code: exitBusy, Text: fmt.Sprintf("serve: %s is in use: choose another with --listen",
			o.listen)}
	} else if err != nil {
		if _, ok := errors.AsType[*os.SyscallError](err); !ok {
			// The resolver's error repeats pieces of the value, in which a password is not recognized.
			return exit.Usagef("--listen must be HOST:PORT with a known host, such as 127.0.0.1:7295")
		}
		return exit.Usagef("--listen: %v", err)
	}
	if o.allowUnlock {
		o.page.Breaker = func(r *http.Request) string { user, _, _ := r.BasicAuth(); return user }
	}
	page := admin.New(&o.page, stores...)
	defer page.Close()
	srv := &http.Server{Handler: limitURL(page), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute,
		MaxHeaderBytes: 64 << 10, ErrorLog: slog.NewLogLogger(o.page.Logger.Handler(), slog.LevelWarn), TLSConfig: tlsConfig}
	if users != nil {
		srv.Handler = users.require(srv.Handler)
	}
	announce(g, at.Addr(), o)
	ended := make(chan error, 1)
	go func() {
		if o.cert != "" {
			ended <- srv.ServeTLS(at, "", "")
		} else {
			ended <- srv.Serve(at)
		}
	}()
	select {
	case err := <-ended:
		return exit.Usagef("serve: %v", err)
	case <-ctx.Done():
	}
	page.Close() // which ends the live pages
	last, stop := context.WithTimeout(context.Background(), 5*time.Second)
	defer stop()
	srv.Shutdown(last)
	return nil
}

// announce prints the address of the page, and warns if it is exposed.
func announce(g *cmdkit.Globals, at net.Addr, o *serveOptions) {
	scheme := "http"
	if o.cert != "" {
		scheme = "https"
	}
	g.Log.Note("the locks are at %s://%s/", scheme, at)
	if a, ok := at.(*net.TCPAddr); !ok || a.IP.IsLoopback() {
		return
	}
	if o.logins == "" {
		g.Log.Warn("anyone who can reach this address can read all lock names: require a login with --auth-file")
	} else if o.cert == "" {
		g.Log.Warn("logins are sent in plain text: use --tls-cert, or an HTTPS proxy")
	}
}

// maxURL leaves room for the longest name with every byte percent-encoded.
const maxURL = 3*driver.MaxName + 2048

// limitURL refuses oversized queries, which the page would repeat in its links.
func limitURL(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.RequestURI) > maxURL {
			http.Error(w, fmt.Sprintf("The URL is longer than %d bytes.", maxURL), http.StatusRequestURITooLong)
			return
		}
		next.ServeHTTP(w, r)
	})
}
