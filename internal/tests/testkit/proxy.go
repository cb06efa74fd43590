package testkit

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Direction is a direction through a proxy.
type Direction int

const (
	Up   Direction = iota // from the client to the server
	Down                  // from the server to the client
)

// CutPoint is the point of an exchange at which CutAt closes a connection.
type CutPoint int

const (
	BeforeRequest  CutPoint = iota // the server never sees the next request
	AfterRequest                   // the server receives the request, but cannot respond
	BeforeResponse                 // the server has responded, but the client never receives it
)

// Action is what a proxy does with a chunk of data.
type Action int

const (
	Pass     Action = iota // forward it
	Drop                   // drop it, and keep the connection
	Cut                    // drop it, and close the connection
	Last                   // forward it, then close the connection
	Truncate               // forward all but its last byte, and keep the connection
)

// Proxy relays TCP connections to one server, and breaks them as a network would. It is safe for concurrent use.
type Proxy struct {
	Addr string // the address for clients

	listener net.Listener
	wg       sync.WaitGroup

	mu      sync.Mutex
	read    Reader
	inspect Inspector
	meter   Meter
	changed *sync.Cond
	closed  bool
	target  string
	links   map[*Link]bool
	blocked [2]bool
	refuses bool
	delay   [2]time.Duration
	cut     *CutPoint
}

// Inspector is called for every chunk that passes through a proxy, and decides what happens to it. It may block.
type Inspector func(l *Link, w Direction, data []byte) Action

// Reader reads the next chunk for an Inspector from a connection.
type Reader func(from io.Reader) ([]byte, error)

// Meter observes what clients send through a proxy, and can delay it.
type Meter interface {
	// Connect is called for each new connection, and its result once the client's side has been closed.
	Connect() (disconnect func())
	// Request is called for each chunk from a client, and returns when the proxy may forward it.
	Request() time.Time
}

type noMeter struct{}

func (noMeter) Connect() func()    { return func() {} }
func (noMeter) Request() time.Time { return time.Now() }

// Link is a pair of connections: from a client to the proxy, and from the proxy to the server.
type Link struct {
	Note           any // state of the Inspector, which is called for both directions concurrently
	client, server net.Conn
	blackholed     bool // guarded by Proxy.mu
	meter          Meter
	disconnect     func() // from the meter
}

// End closes the link.
func (l *Link) End() {
	l.client.Close()
	l.server.Close()
}

// NewProxy starts a proxy in front of the server at target. The caller must Close it.
func NewProxy(target string) (*Proxy, error) { return NewProxyAt("127.0.0.1:0", target) }

// NewProxyAt is NewProxy at an address of the caller's choice.
func NewProxyAt(addr, target string) (*Proxy, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	p := &Proxy{Addr: l.Addr().String(), listener: l, target: target, links: map[*Link]bool{}, read: readAvailable,
		meter: noMeter{}}
	p.changed = sync.NewCond(&p.mu)
	p.wg.Go(p.accept)
	return p, nil
}

// StartProxy is NewProxy for a test. The proxy is closed when the test ends.
func StartProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	p, err := NewProxy(target)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// Watch calls inspect for every chunk that read returns, on connections accepted from now on. A nil read returns
// whatever has arrived.
func (p *Proxy) Watch(read Reader, inspect Inspector) {
	if read == nil {
		read = readAvailable
	}
	p.set(func() { p.read, p.inspect = read, inspect })
}

// Measure passes the connections accepted from now on through m.
func (p *Proxy) Measure(m Meter) { p.set(func() { p.meter = m }) }

// Block starts or stops buffering the traffic in one direction. Buffered data is delivered late, as after a TCP
// retransmission.
func (p *Proxy) Block(w Direction, on bool) { p.set(func() { p.blocked[w] = on }) }

// Delay sets the latency that is added in each direction.
func (p *Proxy) Delay(d time.Duration) { p.set(func() { p.delay = [2]time.Duration{d, d} }) }

// DelayIn sets the latency that is added in one direction.
func (p *Proxy) DelayIn(w Direction, d time.Duration) { p.set(func() { p.delay[w] = d }) }

// Refuse sets whether the proxy closes new connections at once.
func (p *Proxy) Refuse(on bool) { p.set(func() { p.refuses = on }) }

// CutAt closes the next connection that reaches the given point.
func (p *Proxy) CutAt(at CutPoint) { p.set(func() { p.cut = &at }) }

// Redirect sends new connections to another server, and closes the existing ones.
func (p *Proxy) Redirect(target string) {
	p.set(func() { p.target = target })
	p.Cut()
}

// Retarget sends new connections to another server and leaves the existing ones open, like a change in DNS.
func (p *Proxy) Retarget(target string) { p.set(func() { p.target = target }) }

// Cut closes all connections.
func (p *Proxy) Cut() { p.CutThose(func(*Link) bool { return true }) }

// Forget silently drops all further traffic on the existing connections, like a firewall that has lost their state.
func (p *Proxy) Forget() {
	p.set(func() {
		for l := range p.links {
			l.blackholed = true
		}
	})
}

// CutThose closes the connections for which f returns true.
func (p *Proxy) CutThose(f func(*Link) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		if f(l) {
			l.End()
		}
	}
}

// Close stops the proxy and closes all its connections.
func (p *Proxy) Close() {
	p.listener.Close()
	p.set(func() { p.closed = true })
	p.Cut()
	p.wg.Wait()
}

func (p *Proxy) set(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.changed.Broadcast()
}

func (p *Proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.mu.Lock()
		target, refuses, meter := p.target, p.refuses, p.meter
		p.mu.Unlock()
		disconnect := meter.Connect()
		if refuses {
			client.Close()
			disconnect()
			continue
		}
		server, err := net.Dial("tcp", target)
		if err != nil {
			client.Close()
			disconnect()
			continue
		}
		l := &Link{client: client, server: server, meter: meter, disconnect: disconnect}
		p.mu.Lock()
		read, inspect := p.read, p.inspect
		p.links[l] = true
		if p.closed || p.refuses || p.target != target {
			l.End()
		}
		p.mu.Unlock()
		p.wg.Go(func() { p.relay(l, Up, client, server, read, inspect) })
		p.wg.Go(func() { p.relay(l, Down, server, client, read, inspect) })
	}
}

var proxyGoroutines atomic.Int64

// ProxyGoroutines returns how many goroutines the connections of all proxies have.
func ProxyGoroutines() int { return int(proxyGoroutines.Load()) }

// chunk is data that was read, and the time at which it is due.
type chunk struct {
	data []byte
	due  time.Time
}

// relay copies one direction until either side closes. Data that was read is delivered even if its sender is gone.
func (p *Proxy) relay(l *Link, w Direction, from, to net.Conn, read Reader, inspect Inspector) {
	proxyGoroutines.Add(2) // this one and the sender
	defer proxyGoroutines.Add(-2)
	inFlight := make(chan chunk, 1<<10) // buffered, so that latency does not limit throughput
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for b := range inFlight {
			time.Sleep(time.Until(b.due))
			action := Pass
			if inspect != nil {
				action = inspect(l, w, b.data)
			}
			if !p.send(l, w, from, to, b.data, action) {
				break
			}
		}
		p.drop(l) // This ends the reader.
		for range inFlight {
		}
	}()
	for {
		data, err := read(from)
		if len(data) > 0 {
			due := time.Now()
			if w == Up {
				due = l.meter.Request()
			}
			p.mu.Lock()
			due = due.Add(p.delay[w])
			p.mu.Unlock()
			inFlight <- chunk{data, due}
		}
		if err != nil {
			break
		}
	}
	if w == Up {
		l.disconnect()
	}
	close(inFlight)
	<-sent
}

func readAvailable(from io.Reader) ([]byte, error) {
	buf := make([]byte, 16<<10)
	n, err := from.Read(buf)
	return buf[:n], err
}

// send waits until the direction is not blocked, applies the action to data, and reports whether the connection stays
// open.
func (p *Proxy) send(l *Link, w Direction, from, to net.Conn, data []byte, action Action) bool {
	p.mu.Lock()
	for p.blocked[w] && !p.closed {
		p.changed.Wait()
	}
	if c := p.cut; c != nil && (*c == BeforeResponse) == (w == Down) {
		p.cut = nil
		action = Cut
		if *c == AfterRequest {
			action = Last
		}
	}
	if l.blackholed {
		action = Drop
	}
	p.mu.Unlock()
	if action == Truncate {
		data, action = data[:len(data)-1], Pass
	}
	if action == Last {
		from.Close() // Close first, or the response could get through.
	}
	if action == Pass || action == Last {
		if _, err := to.Write(data); err != nil {
			return false
		}
	}
	return action == Pass || action == Drop
}

func (p *Proxy) drop(l *Link) {
	l.End()
	p.mu.Lock()
	delete(p.links, l)
	p.mu.Unlock()
}
