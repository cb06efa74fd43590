package redislock

import (
	"context"
	"regexp"

	"github.com/redis/rueidis"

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
