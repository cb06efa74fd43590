package redislock_test

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// proxy stands in front of a server and breaks what its scripts and commands say, by their text.
type proxy struct {
	*testkit.Proxy
	next  atomic.Pointer[fault] // of the next request that contains a text
	keeps atomic.Pointer[[]byte]
	loses atomic.Bool
}

// fault is what happens to a request.
type fault struct {
	text []byte
	fate testkit.Action
	late chan<- []byte // not nil: who sent it is cut off, and the request is for the test to send
}

func newProxy(t testing.TB, target string) *proxy {
	t.Helper()
	inner, err := testkit.NewProxy(target)
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{Proxy: inner}
	p.Watch(nil, p.look)
	t.Cleanup(func() {
		p.release()
		p.Close()
	})
	return p
}

func (p *proxy) look(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
	if w == testkit.Down {
		if p.loses.Load() {
			return testkit.Drop
		}
		return testkit.Pass
	}
	for text := p.keeps.Load(); text != nil && bytes.Contains(data, *text); text = p.keeps.Load() {
		time.Sleep(time.Millisecond)
	}
	if f := p.next.Load(); f != nil && bytes.Contains(data, f.text) && p.next.CompareAndSwap(f, nil) {
		if f.late != nil {
			f.late <- bytes.Clone(data)
		}
		return f.fate
	}
	return testkit.Pass
}

// keep keeps those requests back that contain a text, until release.
func (p *proxy) keep(text string) { b := []byte(text); p.keeps.Store(&b) }

// lose loses responses until release.
func (p *proxy) lose() { p.loses.Store(true) }

// release lets go on what was kept, also by Block.
func (p *proxy) release() {
	p.Block(testkit.Up, false)
	p.keeps.Store(nil)
	p.loses.Store(false)
}

// cutAt ends the connection of the next request that contains a text: before the server gets it (testkit.Cut) or after
// (testkit.Last).
func (p *proxy) cutAt(fate testkit.Action, text string) {
	p.next.Store(&fault{text: []byte(text), fate: fate})
}

// delay cuts off who sends the next request that contains a text. The request is what the channel gets.
func (p *proxy) delay(text string) <-chan []byte {
	late := make(chan []byte, 1)
	p.next.Store(&fault{text: []byte(text), fate: testkit.Cut, late: late})
	return late
}
