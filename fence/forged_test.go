package fence_test

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/guardtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// A forged token keeps the real holders out of a Handler for a day at most, and a reader's token keeps nobody out.
func TestForgedTokens(t *testing.T) {
	t.Parallel()
	var told atomic.Int32
	base, c := serve(t, &fence.Handler{Guard: new(fence.Gate).Guard(), Resource: byQuery, Next: &number{},
		OnError: func(error) { told.Add(1) }})
	now := time.Now()
	at := func(ahead time.Duration) guardtest.Shown {
		return guardtest.Shown{Hold: fmt.Sprint("h:", ahead), Number: now.Add(ahead).UnixMicro()}
	}
	r := remote{c, base, "stock"}
	if err := r.Write(t.Context(), at(0), 1); err != nil {
		t.Fatal(err)
	}
	for _, l := range []guardtest.Shown{{Hold: "x", Number: math.MaxInt64}, at(25 * time.Hour)} {
		if _, err := r.ReadShared(t.Context(), l); err == nil || !strings.Contains(err.Error(), "400") {
			t.Errorf("a reader with the token %d: %v", l.Number, err)
		}
		if err := r.Write(t.Context(), l, 2); err == nil || !strings.Contains(err.Error(), "400") {
			t.Errorf("a writer with the token %d: %v", l.Number, err)
		}
	}
	if told.Load() != 4 {
		t.Errorf("the operator was told %d times, want 4", told.Load())
	}
	if _, err := r.ReadShared(t.Context(), at(23*time.Hour)); err != nil {
		t.Error(err)
	}
	if err := r.Write(t.Context(), at(time.Second), 3); err != nil {
		t.Errorf("a writer after a reader with a larger number: %v", err)
	}
	if _, err := r.ReadShared(t.Context(), at(0)); err == nil || !strings.Contains(err.Error(), "stale") {
		t.Errorf("%sa reader that is older than the newest writer: %v", testkit.ViolationIf(err == nil), err)
	}
}

// An upload that hangs keeps newer holders out for the time of a turn, and for no longer. One that nobody waits for may
// take longer.
func TestHangingUpload(t *testing.T) {
	t.Parallel()
	const turn = 300 * time.Millisecond
	read := make(chan error, 3)
	next := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		read <- err
		fmt.Fprintf(w, "%d", len(b))
	})
	base, c := serve(t, &fence.Handler{Guard: new(fence.Gate).Guard(), Resource: byQuery, Next: next, Turn: turn})
	upload := func(token int, wait time.Duration) net.Conn {
		conn, err := net.Dial("tcp", strings.TrimPrefix(base, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		fmt.Fprintf(conn,
			"PUT /?r=stock HTTP/1.1\r\nHost: x\r\nPawl-Token: %d\r\nPawl-Hold: old\r\nContent-Length: 4\r\n\r\n12",
			token)
		time.Sleep(wait)
		return conn
	}
	slow := upload(5, 2*turn)
	fmt.Fprint(slow, "34")
	if err := <-read; err != nil {
		t.Errorf("an upload that was in nobody's way: %v", err)
	}
	// the newer holder comes before its time is over, and after
	for n, wait := range []time.Duration{turn / 3, 2 * turn} {
		upload(6+2*n, wait)
		done := make(chan error, 1)
		go func() {
			_, err := remote{c, base, "stock"}.do(
				fence.WithLease(t.Context(), guardtest.Shown{Hold: "new", Number: int64(7 + 2*n)}), "PUT", "7", nil)
			done <- err
		}()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("the newer holder: %v", err)
			}
		case <-time.After(time.Minute):
			t.Fatal("the newer holder waits for an upload that hangs")
		}
		if err := <-read; err == nil {
			t.Error("the upload that hung was read to its end")
		}
		if err := <-read; err != nil {
			t.Errorf("the upload of the newer holder: %v", err)
		}
	}
}

// After its time is over, a request that did end leaves its connection to the next one.
func TestLateRequestKeepsItsConnection(t *testing.T) {
	t.Parallel()
	busy := make(chan string, 4)
	next := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		busy <- r.RemoteAddr
		if r.Method == "PUT" {
			<-r.Context().Done()
		}
		fmt.Fprint(w, 1)
	})
	base, c := serve(t, &fence.Handler{Guard: new(fence.Gate).Guard(), Resource: byQuery, Next: next,
		Turn: 10 * time.Millisecond})
	r := remote{c, base, "stock"}
	done := make(chan error, 2)
	go func() { done <- r.Write(t.Context(), guardtest.Shown{Hold: "a", Number: 1}, 0) }()
	<-busy
	go func() { _, err := r.Read(t.Context(), guardtest.Shown{Hold: "b", Number: 2}); done <- err }()
	for range 2 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	time.Sleep(1100 * time.Millisecond) // the deadline of its answer
	for n := range 3 {
		if _, err := r.Read(t.Context(), guardtest.Shown{Hold: "c", Number: int64(3 + n)}); err != nil {
			t.Errorf("a later request: %v", err)
		}
	}
}

// A request that is ended after its body was read does not end the later ones of its connection.
func TestLateRequestWithoutBody(t *testing.T) {
	t.Parallel()
	busy := make(chan struct{})
	next := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if io.Copy(io.Discard, r.Body); r.Method == "PUT" {
			close(busy)
			<-r.Context().Done()
			time.Sleep(100 * time.Millisecond) // in which the server notices a deadline
		} else if r.Context().Err() != nil {
			t.Error("a request begins with a context that has ended")
		}
		fmt.Fprint(w, 1)
	})
	base, c := serve(t, &fence.Handler{Guard: new(fence.Gate).Guard(), Resource: byQuery, Next: next,
		Turn: 10 * time.Millisecond})
	late := remote{&http.Client{Transport: &fence.Transport{Base: &http.Transport{}}}, base, "stock"}
	lease, done := guardtest.Shown{Hold: "a", Number: 1}, make(chan error)
	go func() { done <- late.Write(t.Context(), lease, 0) }()
	<-busy
	_, err := remote{c, base, "stock"}.Read(t.Context(), lease)
	if err := errors.Join(err, <-done); err != nil {
		t.Fatal(err)
	}
	if _, err := late.Read(t.Context(), lease); err != nil {
		t.Errorf("the next request on the same connection: %v", err)
	}
}
