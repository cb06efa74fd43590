package zklock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/storeurl"
	"github.com/pawl-lock/pawl/internal/task"
)

// Open connects to an ensemble and makes a driver that owns the connection: Close ends it. The URL is
//
//	zookeeper://[user:password@]host[:port][,host[:port]…][/root][?timeout=30s&acl=open]      or zk:
//	zookeepers://…[?ca=file&cert=file&key=file]                                               or zks: the same over TLS
//
// with port 2181, or 2281 over TLS. A user and password are digest credentials. The nodes that are made with them
// belong to that user, and nobody else can see or delete them; unless acl=open, for locks that several users share, or
// Options.ACL says otherwise. ca replaces the system's authorities; cert and key are the client's certificate, which
// ZooKeeper asks for if not configured otherwise. timeout is Options.SessionTimeout. The root is where the locks are.
// It is made when it does not exist, so a root that is missing and may not be made is an error of the first Lock, which
// names it.
//
// Open waits for a session, and then for the answer whether the root may be read. ctx bounds Open only: when it ends,
// the error says of each server what was wrong with it. No error shows the password.
func Open(ctx context.Context, rawURL string, opts *Options) (*Driver, error) {
	d, user, err := configure(rawURL, opts)
	if err != nil {
		return nil, err
	}
	fail := func(err error) (*Driver, error) {
		return nil, fmt.Errorf("zookeeper at %s: %w", strings.Join(d.servers, ","), err)
	}
	if ctx.Err() != nil {
		return fail(context.Cause(ctx))
	}
	d.life, d.tasks = task.NewLife(context.Background()), task.NewLife(context.Background())
	d.holds.byID, d.holds.empty = map[string]*hold{}, make(chan struct{})
	d.watches.d, d.watches.set = d, map[source]*watch{}
	t := newTransport(d.servers, d.opts.TLS, d.opts.SessionTimeout)
	d.transport = t
	d.conn, d.events, err = zk.Connect(d.servers, d.opts.SessionTimeout, zk.WithDialer(t.dial), zk.WithHostProvider(t),
		zk.WithEventCallback(d.event), zk.WithLogger(t), zk.WithLogInfo(false))
	if err != nil {
		return fail(err)
	}
	if err := d.begin(ctx, user); err != nil {
		if ctx.Err() != nil {
			err = errors.Join(err, t.troubles())
		}
		d.Close()
		return fail(err)
	}
	return d, nil
}

// begin waits for a session, and for the answer whether the root may be read: a server that has no quorum may still
// take connections.
func (d *Driver) begin(ctx context.Context, user string) error {
	if user != "" {
		_, err := read(ctx, func() (struct{}, error) { return struct{}{}, d.conn.AddAuth("digest", []byte(user)) })
		if err != nil {
			return err
		}
	}
	root := cmp.Or(d.root, "/")
	_, err := read(ctx, func() (content, error) { return d.fetch(source{root, true}) })
	if errors.Is(err, zk.ErrNoNode) {
		return nil
	}
	return describe("list", root, err)
}

// configure makes a driver of what a URL and opts say, and returns the credentials. Its errors do not repeat the URL.
func configure(rawURL string, opts *Options) (d *Driver, user string, err error) {
	d = &Driver{}
	d.opts = *cmp.Or(opts, &Options{})
	o := &d.opts
	u, err := storeurl.Parse(rawURL)
	if err != nil {
		return nil, "", fmt.Errorf("zklock: %w", err)
	}
	port, secure := "2181", u.Scheme == "zookeepers" || u.Scheme == "zks"
	if secure {
		port = "2281"
	}
	switch d.servers = u.Addresses(port); {
	case !secure && u.Scheme != "zookeeper" && u.Scheme != "zk", len(d.servers) == 0:
		return nil, "", invalid("write zookeeper://[user:password@]host[:port][,host[:port]…][/root]")
	case (u.User == "") != (u.Password == ""):
		return nil, "", invalid("the URL has a user or a password, but not both")
	case u.User != "":
		user = u.User + ":" + u.Password
	}
	if d.root, err = cleanRoot(u.Path); err != nil {
		return nil, "", err
	}
	o.SessionTimeout = cmp.Or(o.SessionTimeout, 30*time.Second)
	if t := u.Take("timeout"); t != "" {
		if o.SessionTimeout, err = time.ParseDuration(t); err != nil {
			return nil, "", invalid("the URL's timeout is a duration such as 30s, not %q", t)
		}
	}
	if o.SessionTimeout < time.Millisecond {
		return nil, "", invalid("a session timeout of %v is below 1ms: is a unit missing?", o.SessionTimeout)
	}
	if d.budget.limit = cmp.Or(o.MaxSessionBytes, defaultSessionBytes); d.budget.limit < 0 {
		return nil, "", invalid("Options.MaxSessionBytes is negative")
	}
	switch open := u.Take("acl"); {
	case open != "" && open != "open":
		return nil, "", invalid("the URL's acl can only be open")
	case len(o.ACL) > 0:
	case user != "" && open == "":
		o.ACL = zk.AuthACL(zk.PermAll)
	default:
		o.ACL = zk.WorldACL(zk.PermAll)
	}
	if secure {
		config, err := storeurl.TakeTLS(u.Params)
		if err != nil {
			return nil, "", fmt.Errorf("zklock: %w", err)
		}
		o.TLS = cmp.Or(o.TLS, config)
	}
	if len(u.Params) > 0 {
		return nil, "", invalid("the URL has parameters that zklock does not know; it knows timeout, acl=open and, " +
			"with zookeepers://, ca, cert and key")
	}
	return d, user, nil
}
