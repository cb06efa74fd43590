package records

import (
	"cmp"
	"fmt"
	"log/slog"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// The defaults of [Options].
const (
	DefaultSkew      = 5 * time.Second
	DefaultPoll      = time.Second
	DefaultRetention = 15 * time.Minute
)

// Options configure a Driver. The zero value of each field is its default.
type Options struct {
	// Backend begins the driver's own error messages and warnings: "kubelock".
	Backend string

	// Prefix is put before every name. A Store with a key prefix of its own does not need it.
	Prefix string

	// Skew is how far the clocks of the backend's servers may differ. If it is negative, no decision relies on
	// their timestamps: only a process that observes a dead holder for a whole TTL gets its lock, nothing is cleaned up,
	// and a minimum hold or a result ends only when this machine's clock agrees.
	Skew time.Duration

	// Poll is how often a waiter reads a record that it cannot watch.
	Poll time.Duration

	// Retention is how long an unused record stays before cleanup deletes it. It must exceed the time for which a
	// request can be in flight, and is raised to at least twice Skew. If it is negative, there is no automatic cleanup.
	Retention time.Duration

	// MaxSize is the largest record that the Store accepts, in bytes. The driver derives its driver.Limits from it. The
	// default is 1 MiB.
	MaxSize int

	// Logger receives warnings: cleanup is not permitted, or the backend's clocks contradict each other. The default is
	// slog.Default.
	Logger *slog.Logger
}

// Check returns an error that matches driver.ErrInvalid if an option is out of range.
func (o Options) Check() error {
	var problem string
	switch {
	case len(o.Prefix) > driver.MaxName:
		problem = fmt.Sprintf("a prefix has at most %d bytes, not %d", driver.MaxName, len(o.Prefix))
	case o.Poll < 0 || o.Poll > time.Hour:
		problem = fmt.Sprintf("the poll interval must be positive and at most an hour, not %v", o.Poll)
	case o.Skew > driver.MaxTTL || o.Retention > driver.MaxTTL:
		problem = "the skew and the retention are at most ten years; a negative one switches the feature off"
	default:
		return nil
	}
	return fmt.Errorf("%s: %w: %s", cmp.Or(o.Backend, "pawl"), driver.ErrInvalid, problem)
}
