package denial

// This file recognizes a refused login to a SQL server or to PgBouncer.

import (
	"errors"
	"net"
	"slices"
	"strings"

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
)

// refusals has the advice for each code that refuses a login. ER_HOST_IS_BLOCKED (1129) is none: failures of the network
// cause it.
var refusals = map[sqlerr.Code]string{
	{SQLState: "28P01"}: passwordAdvice, // invalid_password
	{SQLState: "28000"}: passwordAdvice, // invalid_authorization_specification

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

// TLSRefused is part of the error with which pgx reports a server that offers no TLS. It has no error value for that.
const TLSRefused = "server refused TLS connection"

// SQLLogin returns what the user can do if err is the refusal of a login or a certificate, and otherwise "". Errors that are
// joined to pgx's ConnectError are taken for its attempts, so pass that error without them.
func SQLLogin(err error) (advice string) {
	if advice, ok := refusals[sqlerr.Of(err)]; ok {
		return advice
	}

	attempts, ok := errors.AsType[interface {
		error
		Unwrap() []error
	}](err)
	if ok && slices.ContainsFunc(attempts.Unwrap(), namesHost) {
		return ofAllHosts(attempts.Unwrap())
	}
	return ofAttempt(err)
}

func namesHost(attempt error) bool {
	return sqlerr.AttemptedHost(attempt) != ""
}

// ofAttempt is SQLLogin for one attempt to connect that has no code of a refusal.
func ofAttempt(err error) (advice string) {
	switch {
	case sqlerr.Of(err).SQLState == sqlerr.PgBouncerError && slices.Contains(poolerRefusals, sqlerr.Message(err)):
		return poolerAdvice
	case IsCertificate(err):
		return tlsAdvice
	}
	return ""
}

// ofAllHosts is SQLLogin for the attempts of pgx. Each host must have refused one, or else the primary may only be down.
//
// The other attempts at a host must not have got as far as a login. With sslmode=prefer, a pooler that is full refuses the
// attempt with TLS for that reason, and the next one for its lack of TLS.
func ofAllHosts(attempts []error) (advice string) {
	var hosts, refusing []string
	for _, attempt := range attempts {
		host := sqlerr.AttemptedHost(attempt)
		hosts = append(hosts, host)
		if own := ofAttempt(attempt); own != "" {
			advice = own
			refusing = append(refusing, host)
		} else if !endedBeforeLogin(attempt) {
			return ""
		}
	}

	for _, host := range hosts {
		if !slices.Contains(refusing, host) {
			return ""
		}
	}
	return advice
}

// endedBeforeLogin reports whether an attempt has found no server at one address of a host, or none that offers TLS.
func endedBeforeLogin(attempt error) bool {
	op, ok := errors.AsType[*net.OpError](attempt)
	return ok && op.Op == "dial" || strings.Contains(attempt.Error(), TLSRefused)
}
