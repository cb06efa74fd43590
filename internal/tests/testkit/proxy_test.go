package testkit

import (
	"bufio"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// echo serves lines, and counts them.
func echo(t *testing.T) (addr string, lines *atomic.Int32) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	lines = new(atomic.Int32)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				for in := bufio.NewScanner(c); in.Scan(); {
					lines.Add(1)
					fmt.Fprintln(c, in.Text())
				}
			}()
		}
	}()
	return l.Addr().String(), lines
}

// A caller sends a line and reads the response. It reconnects if its connection was closed.
type caller struct {
	t    *testing.T
	addr string
	conn net.Conn
}

func (c *caller) echo(line string) error {
	if c.conn == nil {
		conn, err := net.Dial("tcp", c.addr)
		if err != nil {
			return err
		}
		c.t.Cleanup(func() { conn.Close() })
		c.conn = conn
	}
	fmt.Fprintln(c.conn, line)
	c.conn.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
	got, err := bufio.NewReader(c.conn).ReadString('\n')
	if err == nil && got != line+"\n" {
		return fmt.Errorf("got %q", got)
	}
	if e, ok := err.(net.Error); err != nil && !(ok && e.Timeout()) {
		c.conn = nil
	}
	return err
}

func TestProxy(t *testing.T) {
	for _, c := range []struct {
		name    string
		fault   func(p *Proxy)
		arrives int32 // 1 if a line sent during the fault reaches the server
		heal    func(p *Proxy)
	}{
		{"cut before the request", func(p *Proxy) { p.CutAt(BeforeRequest) }, 0, nil},
		{"cut after the request", func(p *Proxy) { p.CutAt(AfterRequest) }, 1, nil},
		{"cut before the response", func(p *Proxy) { p.CutAt(BeforeResponse) }, 1, nil},
		{"cut and refuse", func(p *Proxy) { p.Refuse(true); p.Cut() }, 0, func(p *Proxy) { p.Refuse(false) }},
		{"requests blocked", func(p *Proxy) { p.Block(Up, true) }, 0, func(p *Proxy) { p.Cut(); p.Block(Up, false) }},
		{"responses blocked", func(p *Proxy) { p.Block(Down, true) }, 1, func(p *Proxy) { p.Cut(); p.Block(Down, false) }},
		{"high latency", func(p *Proxy) { p.Delay(300 * time.Millisecond) }, 1, func(p *Proxy) { p.Cut(); p.Delay(0) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			addr, lines := echo(t)
			p := StartProxy(t, addr)
			client := &caller{t: t, addr: p.Addr}
			Eventually(t, "it works", func() bool { return client.echo("one") == nil })
			lines.Store(1)
			c.fault(p)
			if err := client.echo("two"); err == nil {
				t.Error("got a response")
			}
			if c.heal == nil {
				Eventually(t, "the client sees the closed connection", func() bool {
					return client.conn == nil || client.echo("more") != nil && client.conn == nil
				})
			}
			if c.arrives > 0 {
				Eventually(t, "the request arrives", func() bool { return lines.Load() == 1+c.arrives })
			} else if n := lines.Load(); n != 1 {
				t.Errorf("%d lines arrived", n)
			}
			if c.heal != nil {
				c.heal(p)
			}
			client.conn = nil
			Eventually(t, "a new connection works", func() bool { return client.echo("three") == nil })
		})
	}
}

// An Inspector decides what happens to each chunk, and Redirect changes the target of new connections.
func TestWatch(t *testing.T) {
	addr, lines := echo(t)
	other, others := echo(t)
	p, err := NewProxy(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	p.Watch(nil, func(_ *Link, w Direction, data []byte) Action {
		if w == Up && string(data) == "lose\n" {
			return Drop
		}
		return Pass
	})
	client := &caller{t: t, addr: p.Addr}
	if client.echo("lose") == nil || lines.Load() != 0 {
		t.Errorf("%d lines arrived", lines.Load())
	}
	Eventually(t, "the rest passes", func() bool { return client.echo("pass") == nil })
	p.Redirect(other)
	client.conn = nil
	Eventually(t, "a new connection goes to the new target", func() bool {
		return client.echo("there") == nil && others.Load() > 0
	})
}

func TestRetargetKeepsConnections(t *testing.T) {
	oldAddr, oldLines := echo(t)
	newAddr, newLines := echo(t)
	p := StartProxy(t, oldAddr)
	established := &caller{t: t, addr: p.Addr}
	Eventually(t, "a connection works", func() bool { return established.echo("one") == nil })
	p.Retarget(newAddr)
	before := oldLines.Load()
	Eventually(t, "the connection still works", func() bool { return established.echo("one") == nil })
	if oldLines.Load() == before || newLines.Load() != 0 {
		t.Error("an established connection left the old target")
	}
	fresh := &caller{t: t, addr: p.Addr}
	Eventually(t, "a new connection reaches the new target", func() bool {
		return fresh.echo("two") == nil && newLines.Load() > 0
	})
}
