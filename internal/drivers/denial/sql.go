package denial

// This file recognizes a refused login to a SQL server or to PgBouncer, and a missing privilege.

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

// What the user can do about a refusal.
const (
	passwordAdvice = "the server refuses user or password"
	expiredAdvice  = "the password has expired: set a new one"
	lockedAdvice   = "the account is locked: unlock it, or use another"
	poolerAdvice   = "PgBouncer refuses the login: check user, password and sslmode, and its auth_file, auth_query or auth_hba_file"
	tlsAdvice      = "a TLS certificate was refused: check that sslrootcert or SSL_CERT_FILE has the server's CA, and that " +
		"the certificates of server and client are valid"
	remoteAdvice = "a remote server needs TLS and a valid certificate: if the system does not trust its CA, set " +
		"SSL_CERT_FILE to the CA certificate; on a trusted network, sslmode=disable (MySQL: tls=false) in the URL turns TLS off"
	privilegeAdvice = "this user lacks a privilege: " +
		"it needs SELECT, INSERT, UPDATE and DELETE on the tables, and CREATE to create them"
)

// hostRefuses is invalid_authorization_specification. Unlike after a wrong password, pgx goes on to the next host.
const hostRefuses = "28000"

// refusals has the advice for each code that refuses a login or a privilege. ER_HOST_IS_BLOCKED (1129) is none: failures
// of the network cause it.
var refusals = map[sqlerr.Code]string{
	{SQLState: "28P01"}:     passwordAdvice, // invalid_password
	{SQLState: hostRefuses}: passwordAdvice,

	{MySQL: 1045}: passwordAdvice, // ER_ACCESS_DENIED_ERROR
	{MySQL: 1698}: passwordAdvice, // ER_ACCESS_DENIED_NO_PASSWORD_ERROR
	{MySQL: 1820}: expiredAdvice,  // ER_MUST_CHANGE_PASSWORD
	{MySQL: 1862}: expiredAdvice,  // ER_MUST_CHANGE_PASSWORD_LOGIN
	{MySQL: 3118}: lockedAdvice,   // ER_ACCOUNT_HAS_BEEN_LOCKED (MySQL)
	{MySQL: 3955}: lockedAdvice,   // ER_USER_ACCESS_DENIED_FOR_USER_ACCOUNT_BLOCKED_BY_PASSWORD_LOCK (MySQL)
	{MySQL: 4150}: lockedAdvice,   // ER_USER_IS_BLOCKED (MariaDB)
	{MySQL: 4151}: lockedAdvice,   // ER_ACCOUNT_HAS_BEEN_LOCKED (MariaDB)

	// ER_HOST_NOT_PRIVILEGED
	{MySQL: 1130}: "no account may connect from this host: create one for its address",
	// ER_PLUGIN_IS_NOT_LOADED. For an unknown user, MySQL imitates a random plugin.
	{MySQL: 1524}: "the user is unknown, or its authentication plugin is not loaded: check the user name",
	// ER_SECURE_TRANSPORT_REQUIRED
	{MySQL: 3159}: "the server requires TLS: add tls=true to the URL",

	{SQLState: "42501"}: privilegeAdvice, // insufficient_privilege
	{MySQL: 1044}:       privilegeAdvice, // ER_DBACCESS_DENIED_ERROR
	{MySQL: 1142}:       privilegeAdvice, // ER_TABLEACCESS_DENIED_ERROR
	{MySQL: 1143}:       privilegeAdvice, // ER_COLUMNACCESS_DENIED_ERROR
	{MySQL: 1227}:       privilegeAdvice, // ER_SPECIFIC_ACCESS_DENIED_ERROR
	{MySQL: 1370}:       privilegeAdvice, // ER_PROCACCESS_DENIED_ERROR
}

// poolerRefusals are the messages with which PgBouncer 1.15 to 1.25 refuses the login of its client. Its outages have the
// same code. Only a whole message counts, since others quote why PgBouncer's own login to the server has failed.
var poolerRefusals = []string{
	"password authentication failed",
	"SASL authentication failed",
	`"trust" authentication failed`,
	"certificate authentication failed",
	"PAM authentication failed",
	"LDAP authentication failed",
	"empty password returned by client",
	"no such user", // auth_query has succeeded, and returned no row
	"login rejected",
	"unix socket login rejected",
	"no authentication method is found",
	"SSL required",
}

// TLSRefused is the error with which pgx reports a server that offers no TLS. It has no error value for that.
const TLSRefused = "server refused TLS connection"

// mysqlNoTLS is the text of mysql.ErrNoTLS, which this module cannot import.
const mysqlNoTLS = "TLS requested but server does not support TLS"

// SQL returns what the user can do if err is the refusal of a login, a certificate or a privilege, and otherwise "". Errors
// that are joined to pgx's ConnectError are taken for its attempts, so pass that error without them.
func SQL(err error) (advice string) { return ofHosts(err, ofAttempt) }

// SQLAfterStart is [SQL] for a driver that has connected before. A refusal of its own certificate is then an outage: a
// connector such as Cloud SQL's learns from it that the certificates were rotated, and fetches a new one.
func SQLAfterStart(err error) (advice string) {
	return ofHosts(err, func(attempt error) string {
		if isClientCertificate(attempt) {
			return ""
		}
		return ofAttempt(attempt)
	})
}

// IsSQLPrivilege reports whether err says that the user lacks a privilege.
func IsSQLPrivilege(err error) bool { return refusals[sqlerr.Of(err)] == privilegeAdvice }

// ofHosts returns advice if every host has refused, or one has sent a code after which no other is tried.
func ofHosts(err error, adviceFor func(attempt error) string) (advice string) {
	if code := sqlerr.Of(err); refusals[code] != "" && code.SQLState != hostRefuses {
		return refusals[code]
	}

	var all []string
	refused := sqlerr.EveryHost(err, func(attempts []error) bool {
		own := ofHost(attempts, adviceFor)
		all = append(all, own)
		return own != ""
	})
	if !refused {
		return ""
	}
	return slices.Min(all) // The hosts come in no fixed order.
}

// ofHost returns advice if a host has refused one of its attempts, and the others have not got as far as a login. With
// sslmode=prefer, a pooler that is full refuses the attempt with TLS for that reason, and the next one for its lack of TLS.
func ofHost(attempts []error, adviceFor func(attempt error) string) (advice string) {
	for _, attempt := range attempts {
		if own := adviceFor(attempt); own != "" {
			advice = own
		} else if !isDial(attempt) && !offersNoTLS(attempt) {
			return ""
		}
	}

	if advice == "" && offersNoTLS(attempts[len(attempts)-1]) { // If TLS were optional, an attempt without it would follow.
		return remoteAdvice
	}
	return advice
}

// ofAttempt returns advice if one attempt to connect was refused.
func ofAttempt(err error) (advice string) {
	switch code := sqlerr.Of(err); {
	case refusals[code] != "":
		return refusals[code]
	case code.SQLState == sqlerr.PgBouncerError && slices.Contains(poolerRefusals, sqlerr.Message(err)):
		return poolerAdvice
	case has[*tls.CertificateVerificationError](err): // The URL may not mention TLS, which is the default for a remote server.
		return remoteAdvice
	case IsCertificate(err):
		return tlsAdvice
	}
	return ""
}

// isDial reports whether an attempt has found no server at one address of a host.
func isDial(attempt error) bool {
	op, ok := errors.AsType[*net.OpError](attempt)
	return ok && op.Op == "dial"
}

// offersNoTLS reports whether an attempt with TLS has found a server without it. Only the whole text of a wrapped error counts,
// since another may quote it.
func offersNoTLS(attempt error) bool {
	switch err := attempt.(type) {
	case interface{ Unwrap() error }:
		return offersNoTLS(err.Unwrap())
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(err.Unwrap(), offersNoTLS)
	}
	return attempt != nil && (attempt.Error() == TLSRefused || attempt.Error() == mysqlNoTLS)
}
