package dial

// This file makes the connections of a client from Open, and decides which certificates it accepts.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/multidial"
)

// connect dials for rueidis. The dialer's timeout covers the lookup and the TLS handshake too.
func connect(ctx context.Context, addr string, dialer *net.Dialer, secure *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialer.Timeout)
	defer cancel()
	conn, err := connectPlain(ctx, addr, dialer)
	if err != nil || secure == nil {
		return conn, err
	}
	secure = secure.Clone()
	secure.ServerName = hostOf(addr)
	client := tls.Client(conn, secure)
	if err := client.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, fmt.Errorf("TLS handshake (does it speak TLS on this port?): %w", err)
	}
	return client, nil
}

func connectPlain(ctx context.Context, addr string, dialer *net.Dialer) (net.Conn, error) {
	if strings.HasPrefix(addr, "/") {
		return dialer.DialContext(ctx, "unix", addr)
	}
	return multidial.Dial(ctx, dialer, addr)
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// hostNames returns the hosts of addrs that are not IP addresses.
func hostNames(addrs []string) (names []string) {
	for _, addr := range addrs {
		if host := hostOf(addr); !isIP(host) {
			names = append(names, host)
		}
	}
	return names
}

// acceptNames makes config accept a certificate that is valid for any of names, of which there is at least one. It
// verifies the chain as package tls does.
func acceptNames(config *tls.Config, names []string) {
	config.InsecureSkipVerify = true // VerifyConnection takes its place.
	config.VerifyConnection = func(s tls.ConnectionState) error {
		chain := s.PeerCertificates // Package tls refuses a server without a certificate.
		options := x509.VerifyOptions{Roots: config.RootCAs, Intermediates: x509.NewCertPool(), DNSName: names[0]}
		for _, c := range chain[1:] {
			options.Intermediates.AddCert(c)
		}
		for _, name := range names {
			if chain[0].VerifyHostname(name) == nil {
				options.DNSName = name
			}
		}
		if _, err := chain[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
		}
		return nil
	}
}
