package main

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/benchmarks/internal/relay"
)

// connectThroughRelay returns a relay without a delay, and both ends of a connection through it.
func connectThroughRelay(t *testing.T) (r *relay.Relay, client, server net.Conn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if r, err = relay.Start(listener.Addr().String(), 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)

	if client, err = net.Dial("tcp", r.Addr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	if server, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	client.SetDeadline(time.Now().Add(30 * time.Second))
	server.SetDeadline(time.Now().Add(30 * time.Second))
	return r, client, server
}

// The other direction has a delay of an hour, so data that gets the wrong one does not arrive.
func TestRelayDelaysEachDirectionAndDeliversBeforeItCloses(t *testing.T) {
	const delay = 50 * time.Millisecond
	for _, direction := range []string{"request", "response"} {
		t.Run(direction, func(t *testing.T) {
			r, from, to := connectThroughRelay(t)
			request, response := delay, time.Hour
			if direction == "response" {
				from, to, request, response = to, from, response, request
			}
			if err := r.SetDelay(request, response); err != nil {
				t.Fatal(err)
			}

			sent := time.Now()
			io.WriteString(from, "one ")
			io.WriteString(from, "two")
			from.Close()
			got, err := io.ReadAll(to)
			if took := time.Since(sent); err != nil || string(got) != "one two" || took < delay {
				t.Errorf("got %q after %v: %v", got, took, err)
			}
		})
	}
}

func TestClosedRelayEndsItsConnections(t *testing.T) {
	r, client, _ := connectThroughRelay(t)
	r.Close()
	if _, err := client.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the end of the connection", err)
	}
	if err := r.SetDelay(0, 0); err == nil {
		t.Error("a relay that has exited accepted a delay")
	}
}
