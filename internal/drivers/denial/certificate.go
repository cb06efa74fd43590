// Package denial recognizes the errors of client libraries that mean a refused login or certificate, which is no outage.
package denial

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
)

// IsCertificate reports whether err says that either side of a TLS handshake has refused the other's certificate.
func IsCertificate(err error) bool {
	if has[*tls.CertificateVerificationError](err) {
		return true
	}
	// Package tls does not wrap the error of a client's own verification, such as that for sslmode=verify-ca.
	if has[x509.UnknownAuthorityError](err) || has[x509.CertificateInvalidError](err) || has[x509.HostnameError](err) {
		return true
	}
	// It has no exported type for the alert of a server.
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error" && strings.Contains(op.Err.Error(), "certificate")
}

func has[E error](err error) bool {
	_, found := errors.AsType[E](err)
	return found
}
