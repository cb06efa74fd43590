package certtest

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"sync"
	"testing"
)

// MutualConfig returns the configuration of a server that presents the certificate that is in the files at the time of
// a handshake, and accepts only clients with the same one. Calling [Files] again thus renews the certificates of the
// authority, the server and the client.
func MutualConfig(certFile, keyFile string) *tls.Config {
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		pair, err := tls.LoadX509KeyPair(certFile, keyFile)
		if err != nil {
			return nil, err
		}
		roots := x509.NewCertPool()
		roots.AddCert(pair.Leaf)
		return &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: roots,
			ClientAuth: tls.RequireAndVerifyClientCert, NextProtos: hello.SupportedProtos}, nil
	}}
}

// Relay accepts connections with [MutualConfig] and forwards them to a server without TLS, until the test ends. It
// returns its address.
func Relay(t testing.TB, server, certFile, keyFile string) string {
	t.Helper()
	return relay(t, server, MutualConfig(certFile, keyFile))
}

func relay(t testing.TB, server string, config *tls.Config) string {
	t.Helper()
	listener, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	forward := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	wg.Go(func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			defer in.Close()
			out, err := net.Dial("tcp", server)
			if err != nil {
				in.Close()
				continue
			}
			wg.Go(func() { forward(out, in) })
			wg.Go(func() { forward(in, out) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		wg.Wait()
	})
	return listener.Addr().String()
}
