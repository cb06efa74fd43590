package redistest

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
)

// A Route decides what a router does with a command, whose name is in upper case. It returns the address of the server
// that gets it, or a reply of the router's own such as "-ERR unknown command".
type Route func(args []string) (addr, reply string)

// StartRouter starts a proxy that reads commands and passes each to the server that route names. It speaks RESP2 and,
// like most such proxies, refuses HELLO, CLIENT and pub/sub. It returns its address, and ends with the test.
func StartRouter(t testing.TB, route Route) string {
	t.Helper()
	return serve(t, func(conn net.Conn) { serveRoutes(conn, route) })
}

// serve listens on loopback until the test ends, and calls handle for each connection.
func serve(t testing.TB, handle func(net.Conn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go handle(conn)
		}
	}()
	return l.Addr().String()
}

// ByFirstKey shards over servers as twemproxy does: a command goes to the server of its first key's hash tag, and its
// other keys are not looked at.
func ByFirstKey(servers ...*Server) Route {
	return func(args []string) (addr, reply string) {
		key := args[min(1, len(args)-1)]
		if strings.HasPrefix(args[0], "EVAL") && len(args) > 3 {
			key = args[3]
		}
		if _, rest, ok := strings.Cut(key, "{"); ok {
			key, _, _ = strings.Cut(rest, "}")
		}
		return servers[int(crc32.ChecksumIEEE([]byte(key))>>8)%len(servers)].Addr, ""
	}
}

func serveRoutes(client net.Conn, route Route) {
	defer client.Close()
	requests, servers := bufio.NewReader(client), map[string]*bufio.ReadWriter{}
	for {
		raw, args, err := readValue(requests)
		if err != nil || len(args) == 0 {
			return
		}
		var addr, reply string
		switch args[0] = strings.ToUpper(args[0]); args[0] {
		case "HELLO", "CLIENT", "SUBSCRIBE", "PUBLISH":
			reply = "-ERR unknown command '" + args[0] + "'"
		default:
			addr, reply = route(args)
		}
		if reply != "" {
			io.WriteString(client, reply+"\r\n")
			continue
		}
		if servers[addr] == nil {
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				return
			}
			defer conn.Close()
			servers[addr] = bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))
		}
		servers[addr].WriteString(raw)
		servers[addr].Flush()
		if reply, _, err = readValue(servers[addr].Reader); err != nil {
			return
		}
		io.WriteString(client, reply)
	}
}

// readValue reads one RESP2 value. It returns its bytes and the bulk strings in it.
func readValue(r *bufio.Reader) (raw string, texts []string, err error) {
	if raw, err = r.ReadString('\n'); err != nil {
		return "", nil, err
	}
	var n int
	fmt.Sscan(raw[1:], &n)
	switch {
	case raw[0] == '$' && n >= 0:
		b := make([]byte, n+2)
		_, err = io.ReadFull(r, b)
		return raw + string(b), []string{string(b[:n])}, err
	case raw[0] == '*':
		for ; n > 0 && err == nil; n-- {
			var element string
			var inner []string
			element, inner, err = readValue(r)
			raw, texts = raw+element, append(texts, inner...)
		}
	}
	return raw, texts, err
}

// Address stands for a DNS name or a load balancer: new connections go to its present server, and open ones stay where
// they are.
type Address struct {
	Addr   string
	target atomic.Pointer[Server]
}

// StartAddress returns an Address that leads to s. It ends with the test.
func StartAddress(t testing.TB, s *Server) *Address {
	t.Helper()
	a := &Address{}
	a.MoveTo(s)
	a.Addr = serve(t, func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", a.target.Load().Addr)
		if err != nil {
			return
		}
		defer server.Close()
		go func() {
			io.Copy(client, server)
			client.Close()
		}()
		io.Copy(server, client)
	})
	return a
}

// MoveTo sends new connections to s.
func (a *Address) MoveTo(s *Server) { a.target.Store(s) }
