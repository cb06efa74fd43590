package denial

import (
	"crypto/tls"
	"io"
	"net"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/certtest"
)

// alertOf returns the error that a client without a certificate gets from a server with config.
func alertOf(t *testing.T, config *tls.Config) error {
	t.Helper()
	listener, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			conn.(*tls.Conn).Handshake()
			io.Copy(io.Discard, conn.(*tls.Conn).NetConn()) // Unread data would reset the connection.
		}
	}()

	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = tls.Client(conn, &tls.Config{InsecureSkipVerify: true}).Read(make([]byte, 1))
	return err
}

func TestMissingClientCertificateIsARefusal(t *testing.T) {
	pair, err := tls.X509KeyPair(certtest.New(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		err := alertOf(t, &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert, MaxVersion: version})
		if !IsCertificate(err) {
			t.Errorf("%s: %v is no refusal", tls.VersionName(version), err)
		}
	}
}

func TestServerThatCannotLoadItsCertificateIsNoRefusal(t *testing.T) {
	err := alertOf(t, &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, io.ErrUnexpectedEOF }})
	if err == nil || IsCertificate(err) {
		t.Errorf("got %v, want an error that is no refusal", err)
	}
}
