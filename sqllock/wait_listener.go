package sqllock

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/internal/listeners"
)

// This file receives PostgreSQL's notifications. It reserves a connection while anybody needs them, checks that they
// arrive, and reconnects. wait_message.go has their format, and wait_yield.go decides when a call needs that connection.

const (
	listenRetry            = time.Second // after a lost connection
	listenRetryUnsupported = time.Minute
	probeTimeout           = 2 * time.Second // for a ping, and for a notification that the driver sends to itself

	// pingAfter is the silence after which the connection is checked, since a server that has vanished never closes it.
	pingAfter = 5 * time.Second

	statusLive = "notifications"
)

// The reasons why notifications cannot work with a pool.
var (
	errNoPgx     = errors.New("the pool's driver is not pgx, or a wrapper hides it")
	errSmallPool = fmt.Errorf("the pool allows less than %d connections for each driver on it", listeners.ConnsEach)
	errHandler   = errors.New("the pool's own OnNotification handler receives all notifications")
	errPooler    = errors.New("notifications do not arrive: the connection leads to a pooler or a replica")
)

var errYielded = errors.New("a request needed the listener's connection, and the pool had no other")

// listener owns the connection on which PostgreSQL notifies this driver (LISTEN/NOTIFY). Where that does not work the
// driver polls, and [Driver.Waiting] says why.
type listener struct {
	driver *Driver
	status atomic.Value // string
	pingAt atomic.Int64 // a driver.Instant: when a ping is due; 0: the listener is not waiting for a notification

	// conns counts the connections that listen, or wait for their probe. The scheduler has that many fewer workers.
	conns atomic.Int32

	// yields counts the attempts in a row that have ended because the pool had no room. It is 0 while the listener is live.
	yields atomic.Int32

	mu     sync.Mutex
	users  int
	cancel context.CancelFunc
	drop   context.CancelFunc // ends the current connection
	ping   context.CancelFunc // interrupts the current wait for notifications, so that a ping follows
	done   chan struct{}      // closed when the last goroutine has ended
}

// Waiting reports how waiters learn that they may acquire: "notifications", or "polling" followed by the reason, if
// there is one. It is meant for people, and is meaningful only while there are waiters.
func (d *Driver) Waiting() string {
	status, _ := d.listener.status.Load().(string)
	return cmp.Or(status, "polling")
}

func (l *listener) isLive() bool { return l.status.Load() == statusLive }

// listenerUse is the state of one user of the listener. Only that user's goroutine may pass it.
type listenerUse struct{ retained bool }

// release undoes retain, if it was called. The listener stops when it has no users. It does not block.
func (l *listener) release(use *listenerUse) {
	if !use.retained {
		return
	}
	use.retained = false
	l.mu.Lock()
	defer l.mu.Unlock()
	l.users--
	if l.users == 0 {
		l.cancel()
	}
}

// retain keeps the listener running for a user, if the server can notify. It may be repeated, and does not block.
func (l *listener) retain(use *listenerUse) {
	if use.retained || !l.driver.product.notifies {
		return
	}
	use.retained = true
	l.mu.Lock()
	defer l.mu.Unlock()
	l.users++
	if l.users > 1 {
		return
	}
	ctx, cancel := context.WithCancel(l.driver.life)
	previous, done := l.done, make(chan struct{})
	l.cancel = cancel
	l.done = done
	l.driver.life.Go(func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		l.run(ctx)
	})
}

// reconnect makes the listener replace its connection, which may lead to a former primary.
func (l *listener) reconnect() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.drop != nil {
		l.drop()
	}
}

func (l *listener) run(ctx context.Context) {
	defer l.status.Store("polling: nobody waits")
	defer l.yields.Store(0)

	for ctx.Err() == nil {
		connCtx, drop := context.WithCancel(ctx)
		l.mu.Lock()
		l.drop = drop
		l.mu.Unlock()
		err := l.subscribe(ctx, func(untilYield context.Context, conn *pgx.Conn) error {
			return l.receive(connCtx, untilYield, conn)
		})
		drop()
		if ctx.Err() != nil {
			return
		}

		l.status.Store("polling: " + l.driver.wrap("listen", err).Error())
		l.driver.poller.pollNow()
		l.pauseAfter(ctx, err)
	}
}

// pauseAfter waits for the next attempt to listen, given the error of the last one.
func (l *listener) pauseAfter(ctx context.Context, err error) {
	if driverkit.IsAny(err, errYielded, fault.ErrPoolExhausted) {
		failures := l.yields.Add(1)
		l.driver.holdMonitor.recheck()
		l.awaitRoom(ctx, int(failures))
		return
	}

	l.yields.Store(0)
	if driverkit.IsAny(err, errNoPgx, errSmallPool, errHandler, errPooler) {
		task.Sleep(ctx, listenRetryUnsupported)
	} else {
		task.Sleep(ctx, listenRetry)
	}
}

// maxYieldBackoff limits the wait of [listener.awaitRoom].
const maxYieldBackoff = time.Minute

// awaitRoom waits until the pool has the two free connections that a listener needs to start. A busy pool never shows
// those, so it also returns after a backoff. That grows with the attempts that have failed in a row, because each of them
// delays the requests on a pool that has only one free.
func (l *listener) awaitRoom(ctx context.Context, failures int) {
	end := time.Now().Add(task.Backoff(listenRetry, maxYieldBackoff, failures-1))
	for task.Sleep(ctx, listenRetry) && time.Now().Before(end) {
		if limit, inUse, _ := l.driver.poolStats(); limit == 0 || limit-inUse >= 2 {
			return
		}
	}
}

// receive handles notifications until the connection is lost or one of the contexts ends. untilYield interrupts no ping,
// since that would close the connection.
func (l *listener) receive(ctx, untilYield context.Context, conn *pgx.Conn) error {
	l.yields.Store(0)
	l.status.Store(statusLive)
	l.driver.poller.pollNow() // Find what happened before now.
	l.driver.holdMonitor.recheck()

	receiving, cancel := untilEither(ctx, untilYield)
	defer cancel()
	for {
		if err := l.receiveUntilPing(receiving, conn); err != nil {
			return err
		}
		if err := l.sendPing(ctx, conn); err != nil {
			return fmt.Errorf("no response to a ping: %w", err)
		}
	}
}

// receiveUntilPing handles notifications. It returns nil when [listener.pingIfDue] interrupts it.
func (l *listener) receiveUntilPing(ctx context.Context, conn *pgx.Conn) error {
	waiting, interrupt := context.WithCancel(ctx)
	defer interrupt()
	l.mu.Lock()
	l.ping = interrupt
	l.mu.Unlock()
	defer l.pingAt.Store(0)
	for {
		l.pingAt.Store(int64(driver.Now().Add(pingAfter)))
		payload, err := nextPayload(waiting, conn)
		switch {
		case err == nil:
			l.driver.receive(payload)
		case waiting.Err() != nil:
			return context.Cause(ctx)
		default:
			return err
		}
	}
}

// pingIfDue makes the listener check its connection, if that has been silent. It does not block. It is called for each other
// use of the database and by no timer, so that an idle driver sends nothing.
func (l *listener) pingIfDue() {
	at := driver.Instant(l.pingAt.Load())
	if at == 0 || driver.Now() < at {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ping()
}

// sendPing loses no notification: pgx keeps those that arrive meanwhile.
func (l *listener) sendPing(ctx context.Context, conn *pgx.Conn) error {
	ctx, cancel := l.awaitResponse(ctx)
	defer cancel()
	return conn.Ping(ctx)
}

// awaitResponse returns the context for a request on the listener's connection.
func (l *listener) awaitResponse(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout+8*l.driver.clock.RoundTrip())
	ctx, end := l.driver.opener.Begin(ctx)
	return ctx, func() {
		end()
		cancel()
	}
}

func nextPayload(ctx context.Context, conn *pgx.Conn) (string, error) {
	n, err := conn.WaitForNotification(ctx)
	if n == nil {
		return "", cmp.Or(err, errHandler)
	}
	return n.Payload, err
}

// subscribe takes a connection, listens on it, checks that notifications arrive, and calls f. The context of f ends with
// the cause errYielded if a request needs the connection, and f should then return that.
//
// No session of the caller's pool may go on listening. So the connection is closed at the end if it still might.
func (l *listener) subscribe(ctx context.Context, f func(untilYield context.Context, conn *pgx.Conn) error) error {
	untilYield, yield := context.WithCancelCause(ctx)
	defer yield(nil)

	limit, _, _ := l.driver.poolStats()
	remove, ok := listeners.Add(l.driver.poolIdentity(), limit, func() { yield(errYielded) })
	if !ok {
		return errSmallPool
	}
	defer remove()

	setup, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	c, err := l.driver.connect(setup)
	if err != nil {
		return err
	}
	defer c.close()
	if l.driver.pooler.Load() {
		return errPooler
	}

	mayListen := false
	err = errNoPgx
	c.sql.Raw(func(outer any) error {
		conn := dbconn.Pgx(outer)
		if conn == nil {
			return nil
		}

		mayListen, err = l.listen(setup, untilYield, conn, func() error { return f(untilYield, conn) })
		if mayListen && err == errYielded {
			failure := l.unlisten(ctx, conn)
			mayListen = failure != nil
		}
		return nil
	})

	if mayListen {
		dbconn.Discard(c.sql)
	}
	return err
}

// listen subscribes, waits for a probe that it sends through another connection, and calls f. It reports whether it has
// sent LISTEN. ctx does not bound f.
func (l *listener) listen(ctx, untilYield context.Context, pgxConn *pgx.Conn, f func() error) (sent bool, err error) {
	sender, err := l.connectSender(ctx, untilYield)
	if err != nil {
		return false, err
	}

	// The listener has two connections now, so requests that can block have at most the others. Counting pgxConn before
	// sender is closed keeps it that way, and leaves sender's connection to the renewals.
	l.conns.Add(1)
	defer l.conns.Add(-1)

	channel := channelOf(l.driver.process)
	if _, err := pgxConn.Exec(ctx, `LISTEN "`+channel+`"`, pgx.QueryExecModeSimpleProtocol); err != nil {
		sender.close()
		return true, err
	}

	probe := pollPayload + rand.Text() // An earlier probe may still be buffered in this connection.
	_, err = sender.exec(ctx, "notify", channel, probe)
	sender.close()
	if err != nil {
		l.driver.leaveStandby(err)
		return true, err
	}

	if err := awaitProbe(ctx, pgxConn, channel, probe); err != nil {
		return true, err
	}
	return true, f()
}

// connectSender takes the connection for the probe, in one attempt. The one that the listener already has may be the last
// that the pool or the server allows. So the attempt ends with errYielded if a request needs that one.
func (l *listener) connectSender(ctx, untilYield context.Context) (*conn, error) {
	ctx, cancel := untilEither(ctx, untilYield)
	defer cancel()

	sender, err := l.driver.connect(ctx)
	if err != nil && context.Cause(ctx) == errYielded {
		return nil, errYielded
	}
	return sender, err
}

// awaitProbe returns errPooler if the probe does not arrive in time.
func awaitProbe(ctx context.Context, pgxConn *pgx.Conn, channel, probe string) (err error) {
	bounded, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for payload := ""; err == nil && payload != probe; {
		payload, err = nextPayload(bounded, pgxConn)
	}

	probeTimedOut := err != nil && ctx.Err() == nil && bounded.Err() != nil
	if probeTimedOut {
		// If it reaches the same session of the pooler, that one stops listening.
		pgxConn.Exec(ctx, `UNLISTEN "`+channel+`"`, pgx.QueryExecModeSimpleProtocol)
		return errPooler
	}
	return err
}

// unlisten makes a connection fit for the pool again, so that yielding costs no new one.
func (l *listener) unlisten(ctx context.Context, conn *pgx.Conn) error {
	ctx, cancel := l.awaitResponse(ctx)
	_, err := conn.Exec(ctx, `UNLISTEN "`+channelOf(l.driver.process)+`"`, pgx.QueryExecModeSimpleProtocol)
	cancel() // Not deferred: the loop below must not wait.
	if err != nil {
		return err
	}

	// The application must not find the notifications that pgx has kept. With a context that has ended, pgx returns only those.
	for {
		kept, _ := conn.WaitForNotification(ctx)
		if kept == nil {
			return nil
		}
	}
}

// untilEither returns a child of parent that also ends with other, and then has its cause.
func untilEither(parent, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}
