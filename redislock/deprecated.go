package redislock

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
	"github.com/pawl-lock/pawl/redislock/plain"
)

// Deprecated: Use [plain.Driver].
type Plain = plain.Driver

// Deprecated: Use [plain.Options].
type PlainOptions = plain.Options

// Deprecated: Use [plain.New].
func NewPlain(client rueidis.Client, opts *PlainOptions) *Plain { return plain.New(client, opts) }

// Deprecated: Use [plain.Over].
func OverPlain(client wire.Client, bad error, opts *PlainOptions) *Plain {
	return plain.Over(client, bad, opts)
}

// OpenPlain is plain.Open, and also accepts the URL parameter layout=string.
//
// Deprecated: Use [plain.Open], with layout=plain.
func OpenPlain(ctx context.Context, rawURL string, opts *PlainOptions) (*Plain, error) {
	layout := regexp.MustCompile(`([?&]layout=)string(&|$)`)
	return plain.Open(ctx, layout.ReplaceAllString(rawURL, "${1}plain${2}"), opts)
}

// Mode reports the features of Redis that a driver does without.
//
// Deprecated: Use the driver's method Deaf.
type Mode = plain.Mode

// Mode returns what the driver has found out so far.
//
// Deprecated: Use Deaf.
func (d *Driver) Mode() Mode { return Mode{NoMessages: d.Deaf()} }

// TryAll acquires nothing and returns errors.ErrUnsupported, which tells its caller to try each place separately.
//
// Deprecated: Use pawl.All.
func (d *Driver) TryAll(context.Context, []driver.Place) ([]driver.Grant, error) {
	return nil, fmt.Errorf("redislock: names are acquired one by one: use pawl.All: %w", errors.ErrUnsupported)
}
