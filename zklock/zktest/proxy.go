package zktest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// The operations of the protocol that tests count or break.
const (
	Create      = 1
	Delete      = 2
	Exists      = 3
	GetData     = 4
	Sync        = 9
	GetChildren = 12
	Multi       = 14
	Ping        = 11
	Container   = 19
	SetWatches  = 101
	CloseReq    = -11

	// Another form of Create and of GetChildren, which count as those.
	create2, getChildren1 = 15, 8
)

// Proxy stands between clients and a server. It understands the frames of the protocol, so that it can count requests
// and break a connection at an exact point.
type Proxy struct {
	*testkit.Proxy

	target string

	mu      sync.Mutex
	counts  map[int32]int
	cut     map[int32]bool // drop the next response to this operation, and close the connection
	hole    bool
	session int64
	passwd  []byte
	seen    int64
}

// exchange is what the proxy knows of one connection.
type exchange struct {
	handshaken [2]bool         // the first frame of each way has passed
	ops        map[int32]int32 // of requests without a response, by xid
}

// StartProxy starts a proxy to an address. It ends with t.
func StartProxy(t TB, target string) *Proxy {
	t.Helper()
	inner, err := testkit.NewProxy(target)
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(inner.Close)
	p := &Proxy{Proxy: inner, target: target, counts: map[int32]int{}, cut: map[int32]bool{}}
	inner.Watch(readFrame, p.inspect)
	return p
}

// readFrame reads one frame of the protocol, with its length in front.
func readFrame(from io.Reader) ([]byte, error) {
	frame := make([]byte, 4)
	if _, err := io.ReadFull(from, frame); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(frame)
	if n > 64<<20 {
		return nil, fmt.Errorf("a frame of %d bytes", n)
	}
	frame = append(frame, make([]byte, n)...)
	_, err := io.ReadFull(from, frame[4:])
	return frame, err
}

func (p *Proxy) inspect(l *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.Note == nil {
		l.Note = &exchange{ops: map[int32]int32{}}
	}
	x := l.Note.(*exchange)
	first := !x.handshaken[w]
	x.handshaken[w] = true
	if w == testkit.Up {
		p.request(x, first, data[4:])
	} else if !p.reply(x, first, data[4:]) {
		return testkit.Cut
	}
	if p.hole {
		return testkit.Drop
	}
	return testkit.Pass
}

func (p *Proxy) request(x *exchange, first bool, frame []byte) {
	if first && len(frame) >= 12 {
		p.seen = int64(binary.BigEndian.Uint64(frame[4:]))
	}
	if first || len(frame) < 8 {
		return
	}
	xid, op := int32(binary.BigEndian.Uint32(frame)), int32(binary.BigEndian.Uint32(frame[4:]))
	switch op {
	case create2:
		op = Create
	case getChildren1:
		op = GetChildren
	}
	x.ops[xid] = op
	p.counts[op]++
}

// reply reports whether the client may have it.
func (p *Proxy) reply(x *exchange, first bool, frame []byte) bool {
	if first {
		// protocol version, timeout, session id, password
		if len(frame) >= 36 {
			p.session = int64(binary.BigEndian.Uint64(frame[8:]))
			p.passwd = append([]byte{}, frame[20:36]...)
		}
		return true
	}
	if len(frame) < 4 {
		return true
	}
	xid := int32(binary.BigEndian.Uint32(frame))
	op, ok := x.ops[xid]
	delete(x.ops, xid)
	if ok && p.cut[op] {
		delete(p.cut, op)
		return false
	}
	return true
}

// CutReply drops the next response to an operation and closes its connection: the request is applied, and its outcome
// is unknown to the client.
func (p *Proxy) CutReply(op int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cut[op] = true
}

// Pending reports whether a CutReply has not happened yet.
func (p *Proxy) Pending() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.cut) > 0
}

// Hole starts or stops dropping all traffic, in both directions.
func (p *Proxy) Hole(on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hole = on
}

// Counts returns the requests by operation since the last call. Pings are left out.
func (p *Proxy) Counts() map[int32]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.counts
	p.counts = map[int32]int{}
	delete(c, Ping)
	return c
}

// Seen returns the last zxid that the most recent client reported when it connected. A server that is behind it rejects
// the client.
func (p *Proxy) Seen() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.seen
}

// EndSession ends the session of the most recent client, by connecting with its session ID and password. The server
// closes that client's connection, and it cannot reconnect until the session has ended.
func (p *Proxy) EndSession() error {
	p.Refuse(true)
	defer p.Refuse(false)
	p.mu.Lock()
	session, passwd := p.session, p.passwd
	p.mu.Unlock()
	conn, err := net.Dial("tcp", p.target)
	if err != nil {
		return err
	}
	defer conn.Close()
	connect := make([]byte, 0, 64)
	connect = binary.BigEndian.AppendUint32(connect, 0)      // protocol version
	connect = binary.BigEndian.AppendUint64(connect, 0)      // last zxid seen
	connect = binary.BigEndian.AppendUint32(connect, 10_000) // timeout
	connect = binary.BigEndian.AppendUint64(connect, uint64(session))
	connect = binary.BigEndian.AppendUint32(connect, uint32(len(passwd)))
	connect = append(connect, passwd...)
	if err := send(conn, connect); err != nil {
		return err
	}
	answer, err := readFrame(conn)
	if err != nil {
		return fmt.Errorf("the server does not accept the second client: %w", err)
	}
	if len(answer) < 20 || int64(binary.BigEndian.Uint64(answer[12:])) != session {
		return errors.New("the session is over already")
	}
	closeRequest := binary.BigEndian.AppendUint32(nil, 1)
	end := int32(CloseReq)
	closeRequest = binary.BigEndian.AppendUint32(closeRequest, uint32(end))
	if err := send(conn, closeRequest); err != nil {
		return err
	}
	if _, err = readFrame(conn); err != nil {
		return fmt.Errorf("the server does not confirm the end of the session: %w", err)
	}
	return nil
}

func send(conn net.Conn, frame []byte) error {
	_, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}
