package fault

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/denial"
	"github.com/pawl-lock/pawl/internal/outcome"
)

// This file has the errors that the servers and client libraries of package logintest do not produce. The messages of
// PgBouncer are those in the source of its versions 1.15 to 1.25.

func poolerError(message string) error {
	return &pgconn.PgError{Severity: "FATAL", Code: "08P01", Message: message}
}

// pqError has the form of the error of lib/pq.
type pqError struct{ Code, Message string }

func (e *pqError) Error() string    { return "pq: " + e.Message }
func (e *pqError) SQLState() string { return e.Code }

func TestOnlyRefusedLoginsAreDenied(t *testing.T) {
	for denied, errs := range map[bool][]error{
		true: {
			poolerError("no authentication method is found"),
			poolerError("LDAP authentication failed"), // also while the LDAP server is down
			poolerError("SSL required"),
			&pqError{Code: "08P01", Message: "no such user"},
			&pqError{Code: "28P01"},
			fieldError{'C': "08P01", 'M': "SASL authentication failed"},
			fieldError{'C': "28000"},
			&mysql.MySQLError{Number: 1698},
			&mysql.MySQLError{Number: 1130}, // also when the lookup of the client's name has failed
			&mysql.MySQLError{Number: 1143},
			&pqError{Code: "42501"},
			mysql.ErrNoTLS,
			x509.CertificateInvalidError{Reason: x509.Expired},
		},
		false: {
			poolerError("server login has been failing, cached error: password authentication failed for user \"pooler\" " +
				"(server_login_retry)"),
			poolerError("password authentication failed for user \"pooler\""),
			poolerError("bouncer config error"),
			poolerError("client connections exceeded (max_user_client_connections)"),
			poolerError("pooler is shutting down"),
			poolerError("no such database: shop"),
			&pgconn.PgError{Code: "P0001", Message: "no such user"},
			&mysql.MySQLError{Number: 1129}, // Too many connections from its host were interrupted.
			fmt.Errorf("no response yet: %v", mysql.ErrNoTLS),
			x509.SystemRootsError{Err: syscall.EMFILE},
			&net.OpError{Op: "remote error", Err: errors.New("tls: internal error")},
		},
	} {
		for _, err := range errs {
			wrapped := fmt.Errorf("%w: %w", driver.ErrNotDone, err)
			for _, form := range []error{err, wrapped, outcome.NotApplied(wrapped)} {
				if got := Of(form).Denied; got != denied {
					t.Errorf("%v: Denied is %v", form, got)
				}
			}
		}
	}
}

func TestEveryAttemptAtAHostCounts(t *testing.T) {
	noTLS, full := poolerError("SSL required"), poolerError("no more connections allowed (max_client_conn)")
	down := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	plaintext := fmt.Errorf("tls error: %w", errors.New(denial.TLSRefused))
	for _, c := range []struct {
		name          string
		first, second error
		denied        bool
	}{
		{"one of its addresses has no server", down, poolerError("no such user"), true},
		{"sslmode=prefer at a full pooler", full, noTLS, false},
		{"sslmode=prefer at a full server", &pgconn.PgError{Code: "53300"}, &pgconn.PgError{Code: "28000"}, false},
		{"sslmode=prefer at a server without TLS that stops", plaintext, down, false},
		{"sslmode=require at a server without TLS", down, plaintext, true},
		{"sslmode=allow at a full pooler", noTLS, full, false},
		{"sslmode=prefer while poolers are replaced", syscall.ECONNRESET, noTLS, false},
	} {
		err := errors.Join(fmt.Errorf("[::1]:6432 (localhost): %w", c.first), fmt.Errorf("127.0.0.1:6432 (localhost): %w", c.second))
		if got := denial.SQL(err) != ""; got != c.denied {
			t.Errorf("%s: denied is %v", c.name, got)
		}
	}
}
