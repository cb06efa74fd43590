package redisfence

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// sendRepeatable sends a command that go-redis may send again.
func sendRepeatable(ctx context.Context, client redis.UniversalClient, args []any) *redis.Cmd {
	return client.Do(ctx, args...)
}

// sendOnce sends a command that must not run twice. go-redis would send it again when its response is lost, and the
// claim would succeed again, since it is of the same hold. Newer versions ask the command for NoRetry. Older ones are
// stopped by an argument that cannot be written twice.
func sendOnce(ctx context.Context, client redis.UniversalClient, args []any) *redis.Cmd {
	if asksNoRetry {
		cmd := redis.NewCmd(ctx, args...)
		cmd.SetErr(client.Process(ctx, unrepeatable{cmd}))
		return cmd
	}
	last := len(args) - 1
	args[last] = &onceArg{text: fmt.Sprint(args[last])}
	return client.Do(ctx, args...)
}

// asksNoRetry says whether this version of go-redis has NoRetry.
var _, asksNoRetry = any(new(redis.Cmd)).(interface{ NoRetry() bool })

type unrepeatable struct{ *redis.Cmd }

func (unrepeatable) NoRetry() bool { return true }

var errResend = errors.New("redisfence: the script failed or was redirected, and is not sent again since it may have run")

// onceArg is an argument that fails its command when it is written for the second time.
type onceArg struct {
	text    string
	written atomic.Bool
}

func (a *onceArg) String() string { return a.text }

func (a *onceArg) MarshalBinary() ([]byte, error) {
	again := a.written.Swap(true)
	if again {
		return nil, errResend
	}
	return []byte(a.text), nil
}
