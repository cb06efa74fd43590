package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// keyHook rewrites the keys of scripts.
type keyHook func(ctx context.Context, key string) string

func (keyHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h keyHook) rewrite(ctx context.Context, cmds ...redis.Cmder) {
	for _, cmd := range cmds {
		if args := cmd.Args(); strings.HasPrefix(cmd.Name(), "eval") {
			for i := range args[2].(int) {
				args[3+i] = h(ctx, args[3+i].(string))
			}
		}
	}
}

func (h keyHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { h.rewrite(ctx, cmd); return next(ctx, cmd) }
}

func (h keyHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { h.rewrite(ctx, cmds...); return next(ctx, cmds) }
}

type tenantKey struct{}

func TestHookThatChoosesKeysByTheContextIsRefused(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	client := clientAt(t, s.Addr)
	client.AddHook(keyHook(func(ctx context.Context, key string) string {
		tenant, _ := ctx.Value(tenantKey{}).(string)
		return tenant + key
	}))
	locks, errs := locksOver(t, goredis.New(client, nil)), make([]error, 200)

	ctx := context.WithValue(t.Context(), tenantKey{}, "acme:")
	task.Each(errs, len(errs), func(i int, _ error) {
		errs[i] = locks.Mutex(fmt.Sprint("order:", i)).Do(ctx, func(context.Context) error { return nil })
	})
	for _, err := range errs {
		if !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), "Options.Prefix") {
			t.Fatalf("%sDo: %v", testkit.ViolationIf(err == nil), err)
		}
	}
	if keys := s.Do("KEYS", "*order:*}"); strings.Contains(keys, "order") {
		t.Errorf("locks were written: %s", keys)
	}
}

func TestHookThatIgnoresTheContextWorks(t *testing.T) {
	t.Parallel()
	for name, rewrite := range map[string]func(string) string{
		"a prefix that contains the name": func(key string) string { return "billing:" + key },
		"a prefix unless it is there":     func(key string) string { return "billing" + strings.TrimPrefix(key, "billing") },
		"only the application's keys": func(key string) string {
			if strings.HasPrefix(key, "pawl:") {
				return key
			}
			return "shop:" + key
		},
		"upper case": strings.ToUpper,
	} {
		s := redistest.Start(t)
		client := clientAt(t, s.Addr)
		client.AddHook(keyHook(func(_ context.Context, key string) string { return rewrite(key) }))
		err := locksOver(t, goredis.NewPlain(client, nil)).Mutex("billing").TryDo(t.Context(), func(context.Context) error {
			if s.Do("TYPE", rewrite("billing")) != "string" {
				t.Errorf("%s: the lock is not at %s", name, rewrite("billing"))
			}
			return nil
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
