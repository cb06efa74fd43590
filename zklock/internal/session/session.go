// Package session is zklock's connection to a ZooKeeper ensemble. It knows nothing of locks. It adds contexts, retries
// and shared watches to the client library github.com/go-zookeeper/zk, and has all workarounds for that library.
//
// A [Session] reconnects by itself. If the ensemble has expired it meanwhile, it continues as a new ZooKeeper session,
// without the old one's ephemeral nodes and watches.
//
// # Failed requests
//
// A read is repeated after a lost connection, until its context ends. A write is never repeated, and fails in one of
// three ways:
//
//   - The server has rejected it, or it was never sent. It is not applied.
//   - The connection was lost before the response: see [ResponseLost]. It may have been applied, and a read after
//     [Session.Sync] shows whether it was.
//   - The context has ended. That ends only the wait: the request may still be sent and applied, even in the next
//     ZooKeeper session. A [Creation] lets the caller wait for the response again.
package session

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// Config describes the connection of a Session.
type Config struct {
	Servers []string           // "host:port"
	Root    string             // of the locks; MkdirAll creates its parents as persistent nodes
	Timeout time.Duration      // the session timeout to request
	TLS     func() *tls.Config // returns a new one for each connection; nil: no TLS
	ACL     []zk.ACL           // of the nodes that the session creates

	// OnExpired is called when a server reports that the session has expired, before any request is sent in the next
	// one. It must not block.
	OnExpired func()
}

// Session sends requests to an ensemble. It is safe for concurrent use.
type Session struct {
	conn      *zk.Conn
	transport *transport
	root      string
	acl       []zk.ACL
	life      *driverkit.Lifetime // ends with Close

	watches    watches
	containers containers
	outage     driverkit.OutageTimer
}

// Connect returns a session that connects in the background.
func Connect(config Config) (*Session, error) {
	s := &Session{root: config.Root, acl: config.ACL, life: driverkit.NewLifetime(context.Background())}
	s.watches = watches{session: s, set: map[Target]*watch{}, missing: map[string]bool{}}
	onEvent := func(ev zk.Event) {
		switch {
		case ev.Type != zk.EventSession:
			s.watches.onEvent(ev)
		case ev.State == zk.StateExpired:
			config.OnExpired()
			s.watches.fireAll()
		case ev.State == zk.StateDisconnected && s.life.Err() == nil:
			s.outage.Start(s.watches.fireAll) // Waiters then try again, and learn of the outage.
		case ev.State == zk.StateHasSession:
			s.outage.Stop()
		}
	}

	t := newTransport(config.Servers, config.TLS, config.Timeout)
	var err error
	t.conn, t.events, err = zk.Connect(config.Servers, config.Timeout, zk.WithDialer(t.dial), zk.WithHostProvider(t),
		zk.WithEventCallback(onEvent), zk.WithLogger(t), zk.WithLogInfo(false))
	if err != nil {
		return nil, err
	}
	s.conn, s.transport = t.conn, t
	return s, nil
}

// Authenticate adds digest credentials, "user:password". The library sends them again on each new connection. Its
// errors are the library's: see [Describe].
func (s *Session) Authenticate(ctx context.Context, credentials string) error {
	_, err := callIdempotent(ctx, func() (struct{}, error) {
		return struct{}{}, s.conn.AddAuth("digest", []byte(credentials))
	})
	return err
}

// Timeout returns the session timeout that the servers granted last; 0 before the first session.
func (s *Session) Timeout() time.Duration { return s.transport.timeout() }

// Diagnose returns for each server why it grants no session.
func (s *Session) Diagnose() error { return s.transport.diagnose() }

// Close ends the connection and its ZooKeeper session, and waits for the session's goroutines.
func (s *Session) Close() {
	s.life.End()
	s.transport.close()
	s.outage.Stop()
	s.life.Wait()
}
