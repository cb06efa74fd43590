package sqllock

import (
	"cmp"
	"context"
	"crypto/rand"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/internal/task"
)

// listener is the one connection on which a driver that waits in PostgreSQL is told of its calls (LISTEN/NOTIFY). Where
// that does not work the driver polls, and says why: see [Driver.Waiting].
type listener struct {
	d    *Driver
	news chan struct{} // it has begun to hear, or no longer does
	quit context.CancelFunc
	wg   sync.WaitGroup
	how  atomic.Value // string: what Waiting answers
}

const (
	listenAgain  = time.Second     // after a lost connection
	listenLater  = time.Minute     // where it cannot work
	probeAnswers = 2 * time.Second // what the driver tells itself arrives within that, or never
	pollRoom     = 3               // connections that a pool must allow, for one of them to listen
)

// listeners counts the connections of each pool that listen, since several drivers may share one pool.
var listeners = struct {
	sync.Mutex
	of map[any]int
}{of: make(map[any]int)}

// enter counts one more, if the pool has room for it, and returns what takes it out of the count.
func (l *listener) enter() (leave func(), ok bool) {
	var pool any = l.d.db
	most := l.d.db.Stats().MaxOpenConnections // 0: any number
	if l.d.pool != nil {
		pool, most = l.d.pool, int(l.d.pool.Config().MaxConns)
	}
	listeners.Lock()
	defer listeners.Unlock()
	if most > 0 && (listeners.of[pool]+1)*pollRoom > most {
		return nil, false
	}
	listeners.of[pool]++
	return func() {
		listeners.Lock()
		defer listeners.Unlock()
		if listeners.of[pool]--; listeners.of[pool] == 0 {
			delete(listeners.of, pool)
		}
	}, true
}

// start begins to listen, until stop, where a server can tell.
func (l *listener) start() {
	if l.quit == nil && l.d.kind == PostgreSQL {
		ctx, cancel := context.WithCancel(l.d.life)
		l.quit = cancel
		l.wg.Go(func() { l.work(ctx) })
	}
}

func (l *listener) stop() {
	if l.quit != nil {
		l.quit()
		l.wg.Wait()
		l.quit = nil
	}
}

// live is how it is while the server tells.
const live = "notifications"

func (l *listener) isLive() bool { return l.how.Load() == live }

func (l *listener) set(how string) {
	l.how.Store(how)
	task.Wake(l.news)
}

var (
	errNoPgx   = errors.New("the pool's driver is not pgx")
	errNoRoom  = fmt.Errorf("the pool allows less than %d connections for each driver on it", pollRoom)
	errHandler = errors.New("the pool's own OnNotification handler receives all notifications")
	errPooler  = errors.New("notifications do not arrive: there is a pooler between, or a replica")
)

func (l *listener) work(ctx context.Context) {
	for ctx.Err() == nil {
		err := l.listen(ctx)
		pause := listenAgain
		if task.IsAny(err, errNoPgx, errNoRoom, errPooler, errHandler) {
			pause = listenLater
		}
		l.set("polling: " + l.d.wrap("listen", err).Error())
		task.Sleep(ctx, pause)
	}
	l.how.Store("polling: nobody waits")
}

func channelOf(process string) string { return "pawl_" + process }

// listen takes a connection and hears on it until it is lost. The connection does not go back to the pool.
func (l *listener) listen(ctx context.Context) error {
	d := l.d
	leave, ok := l.enter()
	if !ok {
		return errNoRoom
	}
	defer leave()
	first, cancel := context.WithTimeout(ctx, longestStatement)
	defer cancel()
	conn, err := d.db.Conn(first)
	if err != nil {
		return err
	}
	defer conn.Close()
	var cause error
	conn.Raw(func(inner any) error {
		c := unwrapPgx(inner)
		if c == nil {
			cause = errNoPgx
			return nil
		}
		cause = l.hear(ctx, first, c)
		return sqldriver.ErrBadConn
	})
	return cause
}

func (l *listener) hear(ctx, first context.Context, conn *pgx.Conn) error {
	d := l.d
	defer func() { // no session of the caller's pool may go on listening
		bounded, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		conn.Close(bounded)
	}()
	channel := channelOf(d.process)
	if _, err := conn.Exec(first, `LISTEN "`+channel+`"`, pgx.QueryExecModeSimpleProtocol); err != nil {
		return err
	}
	// Does it arrive? Behind a pooler, another session may be listening. Each probe is another one: what an earlier one
	// had sent may have come to this connection when it was used for something else.
	sent := probe + rand.Text()
	rows, err := d.ask(first, "SELECT pg_notify($1, $2)", channel, sent)
	if err := scanAll(rows, err, func(func(...any) error) error { return nil }); err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, probeAnswers)
	defer cancel()
	for heard := ""; heard != sent; {
		n, err := conn.WaitForNotification(bounded)
		if err != nil {
			if ctx.Err() == nil && bounded.Err() != nil {
				l.unlisten(channel)
				return errPooler
			}
			return err
		}
		if n == nil {
			return errHandler
		}
		heard = n.Payload
	}
	l.set(live)
	for {
		n, err := conn.WaitForNotification(ctx)
		if err != nil {
			return err
		}
		if n == nil {
			return errHandler
		}
		l.d.heard(n.Payload)
	}
}

// unlisten takes a LISTEN back that has gone to a session of a pooler's, as far as that is to be had.
func (l *listener) unlisten(channel string) {
	ctx, cancel := context.WithTimeout(l.d.life, time.Second)
	defer cancel()
	l.d.db.ExecContext(ctx, `UNLISTEN "`+channel+`"`)
}

// probe is what a driver tells others who are to look, and with something after it, itself. No hold has such an ID.
const probe = "?"

// payload says who is called, for as long as that fits, and what the row has become, so that whoever is told need not
// read it first. Calls for later, and too many, are found by a look.
func payload(calls []state.Notification, w write) string {
	var all strings.Builder
	for _, c := range calls {
		if c.Signal == driver.Changed && c.At > w.written {
			return probe
		}
		fmt.Fprintf(&all, "%d%s ", c.Signal, c.ID)
	}
	const most = 7000 // bytes; the server allows a little more
	if all.Len() > most {
		return probe
	}
	if row := fmt.Sprintf("\n%d %d %d %d %d %x\n%s", w.rev, w.written, w.Kind, w.Limit, w.Last, w.Name,
		w.text()); all.Len()+len(row) < most {
		all.WriteString(row)
	}
	return all.String()
}

// heard passes on what another process told.
func (d *Driver) heard(payload string) {
	if strings.HasPrefix(payload, probe) {
		d.waker.look()
		return
	}
	all, rest, _ := strings.Cut(payload, "\n")
	facts, contents, _ := strings.Cut(rest, "\n")
	var r record
	_, err := fmt.Sscanf(facts, "%d %d %d %d %d %x", &r.rev, &r.written, &r.Kind, &r.Limit, &r.Last, &r.Name)
	if err == nil && r.read(contents) == nil {
		d.known.heard(r)
	}
	for call := range strings.FieldsSeq(all) {
		d.waker.tell(call[1:], driver.Signal(call[0]-'0'), 0)
	}
}

// Waiting says how the driver learns that a place may come: "polling", with the reason if it could be told, or
// "notifications". It is for people, and means something only while places wait.
func (d *Driver) Waiting() string {
	how, _ := d.waker.listener.how.Load().(string)
	return cmp.Or(how, "polling")
}
