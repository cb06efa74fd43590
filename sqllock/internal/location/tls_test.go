package location

import (
	"crypto/tls"
	"net"
	"os"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/certtest"
)

func TestPostgresUsesRenewedCertificates(t *testing.T) {
	for _, mode := range []string{"verify-full", "verify-ca", "require"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		dir := t.TempDir()
		cert, key := certtest.Files(t, dir)
		query := "sslnegotiation=direct&sslmode=" + mode + "&sslrootcert=" + cert
		if mode == "require" { // The environment can name the files too.
			t.Setenv("PGSSLCERT", cert)
			t.Setenv("PGSSLKEY", key)
		} else {
			query += "&sslcert=" + cert + "&sslkey=" + key
		}
		db, _, _, err := Open("postgres://u@"+listener.Addr().String()+"/db?"+query, File{})
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		handshake := func(server *tls.Config) error {
			result := make(chan error)
			go func() {
				conn, err := listener.Accept()
				if err == nil {
					err = tls.Server(conn, server).Handshake()
					conn.Close()
				}
				result <- err
			}()
			db.PingContext(t.Context()) // It fails, because the server does nothing after the handshake.
			return <-result
		}
		old, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		if err := handshake(certtest.MutualConfig(certtest.Files(t, dir))); err != nil {
			t.Errorf("%s: %v", mode, err)
		}
		os.Remove(cert)
		if handshake(&tls.Config{Certificates: []tls.Certificate{old}}) == nil {
			t.Errorf("%s: a server of the former authority is accepted", mode)
		}
	}
}
