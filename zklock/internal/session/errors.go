package session

import (
	"errors"
	"fmt"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// ErrInFlight says that a caller has stopped waiting for a request, which may still be applied.
var ErrInFlight = errors.New("has no response yet")

// ResponseLost reports whether a request failed because its connection ended. It may have been applied.
func ResponseLost(err error) bool {
	return driverkit.IsAny(err, zk.ErrConnectionClosed, zk.ErrClosing, zk.ErrSessionExpired)
}

// saslRequired is how the library reports SESSIONCLOSEDREQUIRESASLAUTH, for which it has no error value.
const saslRequired = "unknown error: -124"

// Describe translates an error of the client library or the server. action is a verb that takes path as its object.
func Describe(action, path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, zk.ErrNoAuth):
		return fmt.Errorf("zookeeper: %w: no privilege to %s %s: give the session credentials that the ACL there "+
			"allows, or use another root: %w", driver.ErrDenied, action, path, err)
	case errors.Is(err, zk.ErrAuthFailed), errors.Is(err, zk.ErrInvalidACL):
		return fmt.Errorf("zookeeper: %w: the credentials are refused, or Options.ACL does not fit them: %w",
			driver.ErrDenied, err)
	case err.Error() == saslRequired:
		return fmt.Errorf("zookeeper: %w: the server requires SASL or another authentication that this session lacks; "+
			"pawl supports digest credentials and client certificates: %w", driver.ErrDenied, err)
	case errors.Is(err, zk.ErrNoServer):
		return fmt.Errorf("zookeeper: no server of the ensemble can be reached: %w", err)
	case errors.Is(err, zk.ErrConnectionClosed):
		return fmt.Errorf("zookeeper: the connection was lost during the request to %s %s: %w", action, path, err)
	}
	return fmt.Errorf("zookeeper: %s %s: %w", action, path, err)
}
