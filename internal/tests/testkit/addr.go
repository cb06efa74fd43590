package testkit

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// Ports for servers are below the ephemeral range, which systems use for outgoing connections and for port 0.
const firstPort, lastPort = 10000, 32767

// reserved holds a UDP socket for each port that FreeAddr returned. Servers use TCP, so the socket only keeps FreeAddr,
// in this and other processes, from returning the port again.
var reserved sync.Map

// FreeAddr returns an unused address "127.0.0.1:port". No other test gets it while this process runs, so a server can
// start slowly, be killed and restart there.
func FreeAddr() (addr string, err error) {
	for range 100 {
		addr = fmt.Sprint("127.0.0.1:", firstPort+rand.N(lastPort-firstPort+1))
		if err = reserve(addr); err == nil {
			return addr, nil
		}
	}
	return "", fmt.Errorf("no free port: %w", err)
}

func reserve(addr string) error {
	socket, err := net.ListenPacket("udp", addr)
	if err != nil {
		return err
	}
	reserved.Store(addr, socket)
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return l.Close()
}

// FreeAddrs is FreeAddr for n addresses.
func FreeAddrs(n int) (addrs []string, err error) {
	addrs = make([]string, n)
	for i := range addrs {
		if addrs[i], err = FreeAddr(); err != nil {
			return nil, err
		}
	}
	return addrs, nil
}
