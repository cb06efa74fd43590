package relay

import (
	"bufio"
	"bytes"
	"fmt"
	"log"
	"net"
	"os"
	"runtime"
	"sync/atomic"
	"time"
)

// This file runs in the relay's process.

const childFlag = "-as-relay"

// ServeIfChild returns at once, unless [Start] has started this process. It then relays until its standard input is
// closed, and exits.
func ServeIfChild() {
	if len(os.Args) != 3 || os.Args[1] != childFlag {
		return
	}
	log.SetPrefix("relay: ")
	runtime.GOMAXPROCS(1) // Further threads would spin on the cores that the client and the server need.

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	s := &server{target: os.Args[2]}
	go s.accept(listener)

	commands := bufio.NewReader(os.Stdin)
	for {
		var request, response int64
		if _, err := fmt.Fscanln(commands, &request, &response); err != nil {
			os.Exit(0)
		}
		s.requestDelay.Store(request)
		s.responseDelay.Store(response)
		fmt.Println(listener.Addr())
	}
}

type server struct {
	target                      string
	requestDelay, responseDelay atomic.Int64 // in nanoseconds
}

func (s *server) accept(listener net.Listener) {
	for {
		client, err := listener.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go s.connect(client)
	}
}

func (s *server) connect(client net.Conn) {
	target, err := net.Dial("tcp", s.target)
	if err != nil {
		client.Close()
		return
	}
	go forward(client, target, &s.requestDelay)
	forward(target, client, &s.responseDelay)
}

// A chunk is the data of one read, and the time at which it may be written.
type chunk struct {
	data []byte
	due  time.Time
}

// forward copies one direction until either side closes, and then closes the receiver. It keeps reading while data is
// delayed, so that the latency does not limit the throughput.
func forward(from, to net.Conn, delay *atomic.Int64) {
	inFlight := make(chan chunk, 1<<10)
	defer close(inFlight)
	go deliver(inFlight, to)

	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		inFlight <- chunk{bytes.Clone(buf[:n]), time.Now().Add(time.Duration(delay.Load()))}
	}
}

func deliver(inFlight <-chan chunk, to net.Conn) {
	defer to.Close()
	t, err := newTimer()
	if err != nil {
		log.Fatal(err)
	}
	defer t.close()

	for c := range inFlight {
		if err := t.sleepUntil(c.due); err != nil {
			log.Fatal(err)
		}
		to.Write(c.data) // If this fails, so does the read of the other direction, which ends the connection.
	}
}
