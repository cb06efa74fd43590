package zklock

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
	"github.com/pawl-lock/pawl/zklock/internal/session"
)

// Open connects to an ensemble and returns a driver that owns the connection. The URL is
//
//	zookeeper://[user:password@]host[:port][,host[:port]…][/root][?timeout=30s&acl=open]      or zk:
//	zookeepers://…[?ca=file&cert=file&key=file]                                               or zks: the same over TLS
//
// The default port is 2181, or 2281 over TLS. timeout is [Options.SessionTimeout]. The locks are below root, which the
// first acquisition creates if it is missing.
//
// User and password are digest credentials. Nodes that are created with them can be read and deleted by that user only,
// unless acl=open or [Options.ACL] says otherwise. ca replaces the system's certificate authorities; cert and key are the
// client's certificate, which ZooKeeper requires by default. The files are read again for each new connection.
//
// Open blocks until it has a session and has read the root. ctx bounds only Open; if it ends, the error says for each
// server why it granted no session. It matches ErrDenied if a certificate is the reason for all of them. No error contains
// the password.
func Open(ctx context.Context, rawURL string, opts *Options) (*Driver, error) {
	u, err := storeurl.Parse(rawURL)
	if err != nil {
		return nil, fmt.Errorf("zklock: %w", err)
	}
	o := *cmp.Or(opts, &Options{})
	servers, credentials, err := applyURL(u, &o)
	if err != nil {
		return nil, err
	}
	d, err := newDriver(u.Path, o)
	if err != nil {
		return nil, err
	}

	fail := func(err error) (*Driver, error) {
		return nil, fmt.Errorf("zookeeper at %s: %w", strings.Join(servers, ","), driverkit.OpenError(ctx, err))
	}
	if ctx.Err() != nil {
		return fail(context.Cause(ctx))
	}

	d.servers = servers
	d.session, err = session.Connect(session.Config{Servers: servers, Root: d.root, Timeout: o.SessionTimeout,
		TLS: credentials.tls, ACL: d.opts.ACL, OnExpired: d.onSessionExpired})
	if err != nil {
		return fail(err)
	}

	if err := d.authenticate(ctx, credentials.digest); err != nil {
		if ctx.Err() != nil {
			err = errors.Join(err, d.session.Diagnose())
		}
		d.Close()
		return fail(err)
	}

	if shared := callctx.ScratchRootOf(ctx); shared != nil {
		if err := d.useScratchRoot(ctx, shared); err != nil {
			d.Close()
			return fail(err)
		}
	}

	d.session.DeleteIdleContainers(d.belongsToLock, d.holds.dirs)
	return d, nil
}

// authenticate sends the credentials, if any, and reads the root: a server without a quorum may accept connections too.
func (d *Driver) authenticate(ctx context.Context, credentials string) error {
	if credentials != "" {
		if err := d.session.Authenticate(ctx, credentials); err != nil {
			return session.Describe("authenticate for", d.root+"/", err)
		}
	}
	_, err := d.session.Get(ctx, cmp.Or(d.root, "/")) // needs the same privilege as a listing, whose size has no bound
	return err
}

// identity is how a client and its servers authenticate each other.
type identity struct {
	digest string             // user:password, or empty
	tls    func() *tls.Config // nil: no TLS
}

// applyURL applies a URL to o, and returns its servers and credentials. Its errors do not repeat the URL.
func applyURL(u *storeurl.URL, o *Options) (servers []string, credentials identity, err error) {
	port, secure := "2181", u.Scheme == "zookeepers" || u.Scheme == "zks"
	if secure {
		port = "2281"
	}
	servers = u.Addresses(port)
	switch {
	case !secure && u.Scheme != "zookeeper" && u.Scheme != "zk", len(servers) == 0:
		return nil, identity{}, invalid("write zookeeper://[user:password@]host[:port][,host[:port]…][/root]")
	case (u.User == "") != (u.Password == ""):
		return nil, identity{}, invalid("the URL has a user or a password, but not both")
	case u.User != "":
		credentials.digest = u.User + ":" + u.Password
	}

	o.SessionTimeout = cmp.Or(o.SessionTimeout, 30*time.Second)
	if t := u.Take("timeout"); t != "" {
		o.SessionTimeout, err = storeurl.ParseDuration(t)
		if err != nil {
			return nil, identity{}, invalid("the URL's timeout is a duration such as 30s, not %q", t)
		}
	}
	if o.SessionTimeout < time.Millisecond {
		return nil, identity{}, invalid("a session timeout of %v is below 1ms: is a unit missing?", o.SessionTimeout)
	}

	switch acl := u.Take("acl"); {
	case acl != "" && acl != "open":
		return nil, identity{}, invalid("the URL's acl can only be open")
	case len(o.ACL) == 0 && credentials.digest != "" && acl == "":
		o.ACL = zk.AuthACL(zk.PermAll)
	}

	if secure {
		config, err := storeurl.TakeTLS(u.Params)
		if err != nil {
			return nil, identity{}, fmt.Errorf("zklock: %w", err)
		}
		credentials.tls = config
	}
	if o.TLS != nil {
		credentials.tls = o.TLS.Clone
	}

	if err := u.CheckUnused("timeout, acl and, with zookeepers://, ca, cert, key"); err != nil {
		return nil, identity{}, fmt.Errorf("zklock: %w", err)
	}
	return servers, credentials, nil
}
