package redislock_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/plain"
)

// The drivers and their options are aliases, into which the API check of test/compat does not look.
// These declarations fail to compile if a released method or field is removed or changed.

type releasedMethods interface {
	driver.Driver
	driver.Inspector
	driver.Watcher
	driver.Attacher
	driver.Raiser
	driver.Examiner
	driver.Incarnated
	driver.Surveyed
	driver.Limiter
	Deaf() error
	Migrate(context.Context, bool, func(migration.Item)) error
}

var (
	_ releasedMethods = (*plain.Driver)(nil)
	_ interface {
		releasedMethods
		driver.Resizer
		NeedsMigration(context.Context, string) (bool, error)
		RaiseAndIncarnation(context.Context, driver.Hold, int64) (string, time.Duration, error)
	} = (*redislock.Driver)(nil)

	_ = redislock.Options{Prefix: "", Fenced: true, Replicas: 1, NoMessages: true, NoMerging: true, Logger: nil}
	_ = plain.Options{Prefix: "", SpringRegistry: "", Fenced: true, NoMessages: true, NoMerging: true, Logger: nil}

	_ = []func(rueidis.Client, *redislock.Options) *redislock.Driver{redislock.New, redislock.NewRedisson}
	_ = []func(context.Context, string, *redislock.Options) (*redislock.Driver, error){redislock.Open}
	_ = []func(rueidis.Client, *plain.Options) *plain.Driver{plain.New}
	_ = []func(context.Context, string, *plain.Options) (*plain.Driver, error){plain.Open}
)

// pawl.All orders the locks of different backends by these names. If processes disagreed on them, they could deadlock.
func TestDriverTypesKeepTheirNames(t *testing.T) {
	got := fmt.Sprintf("%T %T", (*redislock.Driver)(nil), (*plain.Driver)(nil))
	if want := "*redislock.Driver *plain.Driver"; got != want {
		t.Errorf("the types are %s, want %s", got, want)
	}
}
