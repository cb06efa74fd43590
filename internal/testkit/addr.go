package testkit

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// Ports for servers are below those that systems give to outgoing connections and to listeners at port 0.
const firstPort, lastPort = 10000, 32767

// reserved has a UDP socket for each port that was given out. Servers use TCP, so it is in nobody's way but that of
// FreeAddr, in this process and in others.
var reserved sync.Map

// FreeAddr returns an address "127.0.0.1:port" at which nobody listens. No other test gets it while this process lives:
// a server may take its time to start there, be killed, and start again.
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
