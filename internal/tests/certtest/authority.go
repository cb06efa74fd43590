package certtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Authority issues certificates through an intermediate one.
type Authority struct {
	File string // of its root certificate, as PEM

	t            testing.TB
	intermediate *tls.Certificate
}

// NewAuthority returns an authority that nobody else trusts.
func NewAuthority(t testing.TB) *Authority {
	a := &Authority{File: filepath.Join(t.TempDir(), "ca.pem"), t: t}
	authority := func(name string) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true}
	}
	root := a.issue(nil, authority("root"), time.Hour)
	a.intermediate = a.issue(root, authority("intermediate"), time.Hour)
	a.check(os.WriteFile(a.File, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Leaf.Raw}), 0o600))
	return a
}

// Relay is [Relay] with a certificate for one host name or IP address, which expires after validFor. It accepts any client.
func (a *Authority) Relay(server, host string, validFor time.Duration) string {
	template := &x509.Certificate{DNSNames: []string{host}}
	if ip := net.ParseIP(host); ip != nil {
		template = &x509.Certificate{IPAddresses: []net.IP{ip}}
	}
	leaf := a.issue(a.intermediate, template, validFor)
	leaf.Certificate = append(leaf.Certificate, a.intermediate.Leaf.Raw)
	return relay(a.t, server, &tls.Config{Certificates: []tls.Certificate{*leaf}})
}

// issue signs a certificate with the key of parent, or with its own if that is nil.
func (a *Authority) issue(parent *tls.Certificate, template *x509.Certificate, validFor time.Duration) *tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	a.check(err)
	template.SerialNumber = big.NewInt(1)
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(validFor)
	if parent == nil {
		parent = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent.Leaf, &key.PublicKey, parent.PrivateKey)
	a.check(err)
	leaf, err := x509.ParseCertificate(der)
	a.check(err)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func (a *Authority) check(err error) {
	if err != nil {
		a.t.Fatal(err)
	}
}
