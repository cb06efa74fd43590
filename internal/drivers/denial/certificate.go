// Package denial decides, for all drivers and commands, whether the error of a client library means a refused login or
// certificate, which is no outage. It does not know the replies of Redis, etcd, S3 and Kubernetes to a login: only their own
// drivers see those, and mark them with driver.ErrDenied.
package denial

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
)

// IsCertificate reports whether err says that either side of a TLS handshake has refused the other's certificate.
func IsCertificate(err error) bool { return IsServerCertificate(err) || isClientCertificate(err) }

// IsServerCertificate reports whether the client has refused the certificate of the server.
func IsServerCertificate(err error) bool {
	// Package tls does not wrap the error of a client's own verification, such as that for sslmode=verify-ca.
	return has[*tls.CertificateVerificationError](err) ||
		has[x509.UnknownAuthorityError](err) || has[x509.CertificateInvalidError](err) || has[x509.HostnameError](err)
}

// isClientCertificate reports whether the server has refused the certificate of the client. Package tls has no exported type
// for that alert. In TLS 1.2, the alert for a missing certificate is a handshake failure. Its other cause is a lack of common
// ciphers, which no retry fixes either.
func isClientCertificate(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "remote error" {
		return false
	}
	alert := op.Err.Error()
	return strings.Contains(alert, "certificate") || alert == "tls: handshake failure"
}

// IsGRPCCertificate is IsCertificate for gRPC, which keeps only the text of a failed attempt to connect.
func IsGRPCCertificate(text string) bool {
	beforeTLS := strings.Contains(text, "Error while dialing")    // Its text may have a host name that ends in "tls".
	serverFailed := strings.Contains(text, "tls: internal error") // It cannot load its own certificate now.
	return !beforeTLS && !serverFailed && (strings.Contains(text, "x509: ") || strings.Contains(text, "tls: "))
}

func has[E error](err error) bool {
	_, found := errors.AsType[E](err)
	return found
}
