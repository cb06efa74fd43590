package location

// This file connects to a PostgreSQL with several addresses. pgx tries them in turn, and waits for each that has accepted
// the connection. A server that then sends nothing may be paused or only slow, and a client cannot tell which. So pgx
// goes on waiting, while spare attempts try the other addresses.

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

// spareBackoff is the delay after a spare attempt has failed. By the next one, a standby may have been promoted.
const spareBackoff = 2 * time.Second

// postgresConnector is the connector of pgx, with spare attempts and a [Preference].
type postgresConnector struct {
	preference *Preference
	config     pgx.ConnConfig
	options    []stdlib.OptionOpenDB
}

func (*postgresConnector) Driver() sqldriver.Driver { return stdlib.GetDefaultDriver() }

func (c *postgresConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	if !c.preference.applies {
		return c.connect(ctx, c.config)
	}

	c.preference.Follow(ctx)
	prefersPrimary := c.preference.primary.Load()
	conn, err := c.connectAsPreferred(ctx)
	if err != nil || c.preference.untracked {
		return conn, err
	}

	tracked := c.preference.open.track(conn.(*stdlib.Conn))
	tracked.preferredPrimary = prefersPrimary
	return tracked, nil
}

func (c *postgresConnector) connectAsPreferred(ctx context.Context) (sqldriver.Conn, error) {
	if c.preference.primary.Load() || c.preference.writes.Load() {
		return c.connectToPrimary(ctx)
	}
	return c.connect(ctx, c.config)
}

// connect returns the result of the first attempt, unless a spare one connects earlier or its login is refused.
func (c *postgresConnector) connect(ctx context.Context, config pgx.ConnConfig) (sqldriver.Conn, error) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	returned := make(chan struct{})
	defer close(returned)

	slow := make(chan string)
	onSlow := func(address string) {
		select {
		case slow <- address:
		case <-returned:
		}
	}
	start := func(config pgx.ConnConfig, results chan<- attempt) {
		limitDials(&config.Config, onSlow)
		attempts.Go(func() {
			conn, err := stdlib.GetConnector(config, c.options...).Connect(ctx)
			attempt{conn, err}.deliver(results, returned)
		})
	}

	first, spares := make(chan attempt), make(chan attempt)
	start(config, first)
	var slowAddresses []string
	var retry <-chan time.Time
	for {
		select {
		case result := <-first:
			return result.conn, result.err
		case address := <-slow:
			slowAddresses = append(slowAddresses, address)
			start(spareConfig(config, slowAddresses), spares)
		case result := <-spares:
			if result.err == nil || loginRefused(result.err) {
				return result.conn, result.err
			}
			retry = time.After(spareBackoff)
		case <-retry:
			start(spareConfig(config, slowAddresses), spares)
		}
	}
}

// spareConfig returns the configuration of an attempt that skips slowAddresses. One of those may be the primary, so the
// attempt accepts a standby only if target_session_attrs asks for one.
func spareConfig(config pgx.ConnConfig, slowAddresses []string) pgx.ConnConfig {
	config = withoutAddresses(config, slowAddresses)
	if config.ValidateConnect == nil {
		config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary
	}
	return config
}

// withoutAddresses returns a configuration that skips some addresses, which another attempt has tried.
func withoutAddresses(config pgx.ConnConfig, addresses []string) pgx.ConnConfig {
	return onlyAddresses(config, func(address string) bool { return !slices.Contains(addresses, address) })
}

// onlyAddresses returns a configuration that leaves the addresses that are not wanted to another attempt.
func onlyAddresses(config pgx.ConnConfig, wanted func(address string) bool) pgx.ConnConfig {
	dial := config.DialFunc
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		if !wanted(address) {
			return nil, errors.New("another attempt has tried this address")
		}
		return dial(ctx, network, address)
	}
	return config
}

// loginRefused reports whether err is one of those after which pgx tries no further address.
func loginRefused(err error) bool {
	const invalidPassword, noDatabase, noPrivilege = "28P01", "3D000", "42501"
	state := sqlerr.Of(err).SQLState
	return state == invalidPassword || state == noDatabase || state == noPrivilege
}
