package slow_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/redislock/redistest"
)

// inFakeTime empties a server, and calls f with a relay to it.
func inFakeTime(t *testing.T, server *redistest.Server, f func(*testing.T, *relay)) {
	server.Do("FLUSHALL")
	conn, err := net.Dial("tcp", server.Addr)
	must(t, "dial", err)
	defer conn.Close()
	defer runtime.GC() // twice, so that go-redis keeps no timer of this bubble in a sync.Pool
	defer runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Hour) })
		f(t, &relay{server: conn, replies: bufio.NewReader(conn)})
	})
}

// relay connects clients in fake time to a real server. Fake time does not advance while that server works, so the load of
// the machine does not matter. It supports no subscriptions.
type relay struct {
	delay, dials atomic.Int64
	cost         func(command []byte) time.Duration // for how long the server is busy with a command; nil: no time

	mu      sync.Mutex
	busy    time.Time // until then
	server  net.Conn
	replies *bufio.Reader
}

func (r *relay) dial(context.Context, string, string) (net.Conn, error) {
	r.dials.Add(1)
	client, near := net.Pipe()
	deliveries := make(chan func(), 256)
	go func() {
		for deliver := range deliveries {
			deliver()
		}
	}()
	go func() {
		defer close(deliveries)
		for commands := bufio.NewReader(near); ; {
			command := readRESP(commands)
			if command == nil {
				return
			}
			r.mu.Lock()
			r.server.Write(command)
			reply := readRESP(r.replies)
			r.mu.Unlock()
			at := time.Now()
			if r.cost != nil {
				at = r.occupy(r.cost(command))
			}
			at = at.Add(time.Duration(r.delay.Load()))
			deliveries <- func() {
				time.Sleep(time.Until(at))
				near.Write(reply)
			}
		}
	}()
	return client, nil
}

// occupy keeps the server busy for d after its present work, and returns when that ends.
func (r *relay) occupy(d time.Duration) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.busy = time.Now().Add(max(time.Until(r.busy), 0) + d)
	return r.busy
}

// readRESP returns the bytes of one value of RESP2, or nil if it is incomplete.
func readRESP(r *bufio.Reader) []byte {
	value, err := r.ReadBytes('\n')
	if err != nil {
		return nil
	}
	switch n, _ := strconv.Atoi(string(value[1 : len(value)-2])); {
	case value[0] == '$' && n >= 0:
		text := make([]byte, n+2)
		if _, err := io.ReadFull(r, text); err != nil {
			return nil
		}
		value = append(value, text...)
	case value[0] == '*':
		for range n {
			element := readRESP(r)
			if element == nil {
				return nil
			}
			value = append(value, element...)
		}
	}
	return value
}
