package backend

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/ballot"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redlock"
)

const quorumForm = "write redlock://[user:password@]host[:port],host[:port],host[:port][/db][?tls=true&max_ttl=30s], " +
	"an odd number of independent Redis servers"

// quorum is a quorum whose members are of type *member.
type quorum struct {
	*redlock.Driver
	members []driver.Driver
}

// memberTimeout bounds connecting to one member.
const memberTimeout = 3 * time.Second

// openQuorum opens a quorum of Redis servers. A minority that cannot be reached is retried whenever it is needed.
func openQuorum(ctx context.Context, raw, prefix string) (driver.Driver, error) {
	urls, maxTTL, err := members(raw)
	if err != nil {
		return nil, err
	}
	var ms []driver.Driver
	for _, u := range urls {
		one, err := storeurl.Parse(u)
		if err != nil {
			return nil, &URLError{err.Error() + "; " + quorumForm}
		}
		addr := strings.Join(one.Addresses("6379"), ",")
		ms = append(ms, newMember(addr, func(ctx context.Context) (*redislock.Driver, error) {
			ctx, cancel := context.WithTimeout(ctx, memberTimeout)
			defer cancel()
			return redislock.Open(ctx, u, &redislock.Options{Prefix: prefix})
		}))
	}
	q := redlock.New(ms, &redlock.Options{MaxTTL: maxTTL})
	if err := q.Check(); err != nil {
		return nil, &URLError{err.Error() + "; " + quorumForm}
	}
	errs := make([]error, len(ms))
	var wg sync.WaitGroup
	for i, m := range ms {
		wg.Go(func() { _, errs[i] = m.(*member).get(ctx) })
	}
	wg.Wait()
	down := slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	for _, err := range down {
		if errors.Is(err, driver.ErrInvalid) {
			q.Close()
			return nil, err
		}
	}
	if up := len(ms) - len(down); up <= len(ms)/2 {
		q.Close()
		return nil, fmt.Errorf("%d of %d servers can be used, %d are needed: %w", up, len(ms), len(ms)/2+1,
			errors.Join(down...))
	}
	return quorum{q, ms}, nil
}

// members returns the URLs of a quorum's servers. Errors do not repeat raw.
func members(raw string) (urls []string, maxTTL time.Duration, err error) {
	bad := func(format string, args ...any) ([]string, time.Duration, error) {
		return nil, 0, &URLError{fmt.Sprintf(format, args...) + "; " + quorumForm}
	}
	u, err := storeurl.Parse(raw)
	if err != nil {
		return bad("the URL of the quorum cannot be read: %v", err)
	}
	scheme := "redis"
	for _, name := range []string{"layout", "replicas"} {
		if u.Params.Has(name) {
			return bad("a quorum takes no parameter %s", name)
		}
	}
	switch strings.ToLower(u.Take("tls")) {
	case "", "false":
	case "true":
		scheme = "rediss"
	default:
		return bad("tls should be true or false")
	}
	if text := u.Take("max_ttl"); text != "" {
		maxTTL, err = storeurl.ParseDuration(text)
		if err != nil || maxTTL <= 0 {
			return bad("max_ttl should be a duration such as 30s")
		}
	}
	// The other parameters are those of a single Redis server, which checks them.
	for i, h := range u.Hosts {
		if slices.Contains(u.Hosts[:i], h) {
			return bad("host number %d of the quorum is listed twice", i+1)
		}
		one := storeurl.URL{Scheme: scheme, User: u.User, Password: u.Password, Hosts: []string{h}, Path: u.Path,
			Params: u.Params}
		urls = append(urls, one.Encode())
	}
	return urls, maxTTL, nil
}

// member is a server of a quorum, connected to when it is first needed and retried after a backoff.
type member struct {
	addr string
	open func(ctx context.Context) (*redislock.Driver, error)
	life *driverkit.Lifetime

	connecting sync.Mutex
	mu         sync.Mutex
	d          *redislock.Driver
	err        error
	retryAt    time.Time
	closed     bool
}

const memberBackoff = time.Second // after a failed connection

func newMember(addr string, open func(context.Context) (*redislock.Driver, error)) *member {
	return &member{addr: addr, open: open, life: driverkit.NewLifetime(context.Background())}
}

func (m *member) get(ctx context.Context) (*redislock.Driver, error) {
	current := func() (*redislock.Driver, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		switch {
		case m.closed:
			return nil, fmt.Errorf("%w: %w", driver.ErrClosed, driver.ErrNotDone)
		case m.d == nil && time.Now().Before(m.retryAt):
			return nil, m.err
		}
		return m.d, nil
	}
	if d, err := current(); d != nil || err != nil {
		return d, err
	}
	if !m.connecting.TryLock() { // do not wait for another goroutine's attempt
		return nil, fmt.Errorf("the server is being connected to: %w", driver.ErrNotDone)
	}
	if d, err := current(); d != nil || err != nil {
		m.connecting.Unlock()
		return d, err
	}
	// Connecting outlives the request, whose timeout may be too short for slow DNS or a silent first address.
	var d *redislock.Driver
	done := make(chan error, 1)
	started := m.life.Go(func() {
		var err error
		d, err = m.connect()
		m.connecting.Unlock()
		done <- err
	})
	if !started {
		m.connecting.Unlock()
		return nil, driverkit.ErrClosed
	}
	select {
	case err := <-done:
		return d, err
	case <-ctx.Done():
		return nil, driverkit.OpenError(ctx, fmt.Errorf("%w: redis at %s: %w", driver.ErrNotDone, m.addr, context.Cause(ctx)))
	}
}

// connect opens the server, and records the result.
func (m *member) connect() (*redislock.Driver, error) {
	d, err := m.open(m.life)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.err, m.retryAt = fmt.Errorf("%w: %w", driver.ErrNotDone, err), time.Now().Add(memberBackoff)
		return nil, m.err
	}
	if m.closed {
		d.Close()
		return nil, fmt.Errorf("%w: %w", driver.ErrClosed, driver.ErrNotDone)
	}
	m.d = d
	return d, nil
}

func (m *member) Close() error {
	m.mu.Lock()
	m.closed = true
	d := m.d
	m.mu.Unlock()
	m.life.End()
	m.life.Wait()
	if d == nil {
		return nil
	}
	return d.Close()
}

func (m *member) Enter(_ context.Context, r driver.Request) (driver.Place, error) {
	return &memberPlace{m: m, r: r}, nil
}

// memberPlace enters its server when it first tries.
type memberPlace struct {
	m *member
	r driver.Request
	p driver.Place
}

func (p *memberPlace) enter(ctx context.Context) error {
	if p.p != nil {
		return nil
	}
	d, err := p.m.get(ctx)
	if err != nil {
		return err
	}
	p.p, err = d.Enter(ctx, p.r)
	if err != nil {
		p.p = nil
	}
	return err
}

func (p *memberPlace) Try(ctx context.Context, span int) (driver.Grant, error) {
	if err := p.enter(ctx); err != nil {
		return driver.Grant{}, err
	}
	return p.p.Try(ctx, span)
}

var _ ballot.Place = (*memberPlace)(nil)

func (p *memberPlace) Vote(ctx context.Context, b *ballot.Ballot) (driver.Grant, error) {
	if err := p.enter(ctx); err != nil {
		return driver.Grant{}, err
	}
	if voter, ok := p.p.(ballot.Place); ok {
		return voter.Vote(ctx, b)
	}
	return p.p.Try(ctx, 1)
}

func (p *memberPlace) Leave(ctx context.Context) error {
	if p.p == nil {
		return nil
	}
	return p.p.Leave(ctx)
}

func (m *member) Renew(ctx context.Context, hs []driver.Hold) []error {
	d, err := m.get(ctx)
	if err == nil {
		return d.Renew(ctx, hs)
	}
	errs := make([]error, len(hs))
	for i := range errs {
		errs[i] = err
	}
	return errs
}

func (m *member) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	d, err := m.get(ctx)
	if err != nil {
		return err
	}
	return d.Release(ctx, h, end)
}

func (m *member) Raise(ctx context.Context, h driver.Hold, token int64) error {
	d, err := m.get(ctx)
	if err != nil {
		return err
	}
	return d.Raise(ctx, h, token)
}

func (m *member) RaiseAndIncarnation(ctx context.Context, h driver.Hold, token int64) (string, time.Duration, error) {
	d, err := m.get(ctx)
	if err != nil {
		return "", 0, err
	}
	return d.RaiseAndIncarnation(ctx, h, token)
}

func (m *member) Incarnation(ctx context.Context) (string, time.Duration, error) {
	d, err := m.get(ctx)
	if err != nil {
		return "", 0, err
	}
	return d.Incarnation(ctx)
}

func (m *member) Survey(ctx context.Context) (driver.Survey, error) {
	d, err := m.get(ctx)
	if err != nil {
		return driver.Survey{}, err
	}
	return d.Survey(ctx)
}

func (m *member) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	d, err := m.get(ctx)
	if err != nil {
		return driver.Grant{}, err
	}
	return d.Attach(ctx, r)
}

func (m *member) Inspect(ctx context.Context, name string) (driver.Record, error) {
	d, err := m.get(ctx)
	if err != nil {
		return driver.Record{}, err
	}
	return d.Inspect(ctx, name)
}

func (m *member) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	d, err := m.get(ctx)
	if err != nil {
		return func(yield func(driver.Record, error) bool) { yield(driver.Record{}, err) }
	}
	return d.List(ctx, prefix)
}

func (m *member) Examine(ctx context.Context, ttl time.Duration) []driver.Finding {
	d, err := m.get(ctx)
	if err != nil {
		return []driver.Finding{{Check: "connection", Level: driver.Warning, Why: err.Error(),
			Remedy: "restore the member: a quorum needs more than half of its members"}}
	}
	return d.Examine(ctx, ttl)
}
