package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

const nutcrackerConfig = `pool:
  listen: %s
  redis: true
  hash: murmur
  hash_tag: "{}"
  distribution: ketama
  servers:
   - %s:1 a
   - %s:1 b
`

// startShards starts two Redis servers behind nutcracker (twemproxy), which routes a script by its first key.
func startShards(t testing.TB) *servers {
	a, b := redistest.Start(t), redistest.Start(t)
	addrs, err := testkit.FreeAddrs(2)
	check(t, err)
	listen := addrs[0]
	_, statsPort, _ := net.SplitHostPort(addrs[1])
	dir := tempDir(t)
	config := filepath.Join(dir, "pool.yml")
	check(t, os.WriteFile(config, fmt.Appendf(nil, nutcrackerConfig, listen, a.Addr, b.Addr), 0o644))
	program, err := exec.LookPath("nutcracker")
	if err != nil {
		program = "/usr/sbin/nutcracker"
	}
	p, err := testkit.Start(exec.Command(program, "-a", "127.0.0.1", "-s", statsPort, "-c", config),
		filepath.Join(dir, "log"))
	if err != nil {
		t.Fatalf("install nutcracker: %v", err)
	}
	t.Cleanup(p.Kill)
	check(t, p.Await(func() error {
		conn, err := net.Dial("tcp", listen)
		if err == nil {
			conn.Close()
		}
		return err
	}))
	return &servers{url: "redis://" + startShim(t, listen), libraries: []string{rueidisProxied, goRedisProxied}}
}

// startShim relays RESP2 to target and returns its own address. It rejects the handshake and pub/sub commands with an
// error. Debian's nutcracker closes the connection on them, so that current client libraries could not connect at all.
func startShim(t testing.TB, target string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go relayCommands(client, target)
		}
	}()
	return l.Addr().String()
}

// relayCommands relays pipelined commands until either side closes. Its own responses keep their place in the order.
func relayCommands(client net.Conn, target string) {
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	pending := make(chan []byte, 1024) // for each request, the shim's response, or nil for the server's
	defer close(pending)
	go func() {
		responses := bufio.NewReader(server)
		for response := range pending {
			var err error
			if response == nil {
				response, err = readRESP(responses, nil)
			}
			if err == nil {
				_, err = client.Write(response)
			}
			if err != nil {
				client.Close() // This ends the loop below.
			}
		}
	}()
	for requests := bufio.NewReader(client); ; {
		request, err := readRESP(requests, nil)
		if err != nil {
			return
		}
		switch name := commandName(request); name {
		case "HELLO", "CLIENT", "SUBSCRIBE", "PUBLISH":
			pending <- []byte("-ERR unknown command '" + name + "'\r\n")
		default:
			if _, err := server.Write(request); err != nil {
				return
			}
			pending <- nil
		}
	}
}

// commandName returns the first element of a request, which is an array of bulk strings.
func commandName(request []byte) string {
	if lines := strings.SplitN(string(request), "\r\n", 4); len(lines) == 4 {
		return strings.ToUpper(lines[2])
	}
	return ""
}

// readRESP appends the bytes of one RESP2 value to buf.
func readRESP(r *bufio.Reader, buf []byte) ([]byte, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return nil, err
	}
	buf = append(buf, line...)
	n, _ := strconv.Atoi(strings.TrimSpace(line[1:]))
	switch {
	case line[0] == '$' && n >= 0:
		body := make([]byte, n+len("\r\n"))
		_, err = io.ReadFull(r, body)
		buf = append(buf, body...)
	case line[0] == '*':
		for ; n > 0 && err == nil; n-- {
			buf, err = readRESP(r, buf)
		}
	}
	return buf, err
}
