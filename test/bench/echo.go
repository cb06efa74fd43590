package main

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/benchmarks/internal/relay"
)

// An echo is a connection to an echo server behind a delaying relay. A round trip to it is the work under a lock, and
// the unit of time: a busy machine slows it down as it does the requests of the lock.
type echo struct {
	listener net.Listener
	relay    *relay.Relay
	conn     net.Conn
	running  sync.WaitGroup

	mu      sync.Mutex
	pending []chan struct{} // one for each byte in flight, oldest first
}

// startEcho starts a server and a relay with that one-way delay, and connects. The caller must close the result.
func startEcho(delay time.Duration) (*echo, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	r, err := relay.Start(listener.Addr().String(), delay)
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	conn, err := net.Dial("tcp", r.Addr)
	if err != nil {
		r.Close()
		return nil, errors.Join(err, listener.Close())
	}
	e := &echo{listener: listener, relay: r, conn: conn}
	e.running.Go(e.serve)
	e.running.Go(e.receive)
	return e, nil
}

func (e *echo) serve() {
	conn, err := e.listener.Accept()
	if err != nil {
		return
	}
	defer conn.Close()
	io.Copy(conn, conn)
}

func (e *echo) receive() {
	for {
		if _, err := e.conn.Read(make([]byte, 1)); err != nil {
			return
		}
		e.mu.Lock()
		close(e.pending[0])
		e.pending = e.pending[1:]
		e.mu.Unlock()
	}
}

// roundTrip sends a byte and waits until it is back, or ctx ends.
func (e *echo) roundTrip(ctx context.Context) error {
	back := make(chan struct{})
	e.mu.Lock()
	e.pending = append(e.pending, back)
	e.mu.Unlock()
	if _, err := e.conn.Write([]byte{0}); err != nil {
		return err
	}
	select {
	case <-back:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (e *echo) close() {
	e.conn.Close()
	e.relay.Close()
	e.listener.Close()
	e.running.Wait()
}
