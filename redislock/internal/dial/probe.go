package dial

// This file keeps dead Sentinels from delaying a failover. rueidis never forgets an address. While the primary is down it
// dials all of them in turn, again and again, and listens to none meanwhile. So a Sentinel is dialed only after it has
// responded to a probe. Probes run in the background, and rueidis uses the result of a slow one in a later round.

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

const (
	// probeWait is how long a dial waits for a probe, unless the last one of that address has failed.
	probeWait = 50 * time.Millisecond

	// maxProbeAge is how long the result of a probe waits for the next round.
	maxProbeAge = 10 * time.Second

	// primaryTimeout is how long a silent primary may keep rueidis from learning of another.
	primaryTimeout = 2 * time.Second
)

// prober dials for a Sentinel client.
type prober struct {
	dial   dialFunc
	dialer net.Dialer    // for Sentinels
	secure *tls.Config   // likewise
	marker *net.Resolver // is in the dialer that rueidis passes for a Sentinel, and not in that for the primary
	life   *driverkit.Lifetime

	skipped  atomic.Bool // a dial has not waited for the end of its probe
	disabled atomic.Bool // dials do without probes

	protected *atomic.Bool // is set when a Sentinel answers with NOAUTH

	mu     sync.Mutex
	probes map[string]*probe // the latest of each address
}

// probe is one check of an address.
type probe struct {
	waitUntil time.Time
	done      chan struct{} // closed when it has ended

	// Guarded by prober.mu.
	ended time.Time // zero while it is in progress
	err   error
	used  bool
}

// newSentinelClient returns a client that dials through a prober. It sets protected if a Sentinel requires a password.
func newSentinelClient(o rueidis.ClientOption, protected *atomic.Bool) (rueidis.Client, error) {
	p := &prober{dial: o.DialCtxFn, dialer: o.Sentinel.Dialer, secure: o.Sentinel.TLSConfig, marker: &net.Resolver{},
		life: driverkit.NewLifetime(context.Background()), protected: protected, probes: map[string]*probe{}}
	o.DialCtxFn = p.connect
	o.Sentinel.Dialer.Resolver = p.marker
	p.awaitAny(o.InitAddress)
	client, err := rueidis.NewClient(o)
	if err != nil && p.skipped.Load() { // NewClient makes only one round, and a slow Sentinel may know more.
		p.disabled.Store(true)
		client, err = rueidis.NewClient(o)
		p.disabled.Store(false)
	}
	if err != nil {
		p.life.End()
		p.life.Wait()
		return nil, err
	}
	return redialing{client, p.life}, nil
}

// awaitAny probes addrs, and waits until one has responded or all have failed.
func (p *prober) awaitAny(addrs []string) {
	errs := make(chan error, len(addrs))
	for _, addr := range addrs {
		pr := p.current(addr)
		p.life.Go(func() {
			<-pr.done
			errs <- pr.err
		})
	}
	for range addrs {
		if <-errs == nil {
			return
		}
	}
}

// connect is rueidis's dial function.
func (p *prober) connect(ctx context.Context, addr string, dialer *net.Dialer, secure *tls.Config) (net.Conn, error) {
	if dialer.Resolver != p.marker {
		limited := *dialer
		if isIP(hostOf(addr)) && limited.Timeout == dialTimeout { // A lookup may need more time, and the URL may ask for it.
			limited.Timeout = primaryTimeout
		}
		return p.dial(ctx, addr, &limited, secure)
	}
	if !p.disabled.Load() {
		if err := p.check(addr); err != nil {
			return nil, err
		}
	}
	return p.dial(ctx, addr, &p.dialer, secure)
}

// check returns the result of a probe of addr, or an error if there is none yet.
func (p *prober) check(addr string) error {
	pr := p.current(addr)
	select {
	case <-pr.done:
	case <-time.After(time.Until(pr.waitUntil)):
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if pr.ended.IsZero() {
		p.skipped.Store(true)
		return &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("no response yet from the Sentinel %s", addr)}
	}
	pr.used = true
	return pr.err
}

// current returns the probe of addr that is in progress or has a recent result. It starts one if there is none.
func (p *prober) current(addr string) *probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.probes[addr]
	if last != nil && (last.ended.IsZero() || !last.used && time.Since(last.ended) < maxProbeAge) {
		return last
	}
	pr := &probe{done: make(chan struct{})}
	if last == nil || last.err == nil {
		pr.waitUntil = time.Now().Add(probeWait)
	}
	p.probes[addr] = pr
	p.life.Go(func() {
		defer close(pr.done)
		err := p.ping(addr)
		p.mu.Lock()
		defer p.mu.Unlock()
		pr.err = err
		pr.ended = time.Now()
	})
	return pr
}

// ping fails if addr cannot be reached or stays silent. rueidis finds what else is wrong with it.
func (p *prober) ping(addr string) error {
	conn, err := p.dial(p.life, addr, &p.dialer, p.secure)
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(p.life, func() { conn.Close() })
	defer stop()

	conn.SetDeadline(time.Now().Add(p.dialer.Timeout))
	conn.Write([]byte("*1\r\n$4\r\nPING\r\n")) // The read fails too.
	reply := make([]byte, 256)
	if _, err := conn.Read(reply); errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}

	if bytes.HasPrefix(reply, []byte("-NOAUTH")) {
		p.protected.Store(true)
	}
	return nil
}
