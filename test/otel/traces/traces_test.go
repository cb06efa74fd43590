// Package traces sees to it that what a backend's client traces belongs to the caller whose request it is.
package traces

import (
	"context"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// callers are those in whose name requests were sent.
type callers struct {
	mu   sync.Mutex
	seen map[string]int
}

type callerKey struct{}

func (c *callers) note(ctx context.Context) {
	who, _ := ctx.Value(callerKey{}).(string)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen[who]++
}

func (c *callers) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	c.note(ctx)
	return ctx
}

func (*callers) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// These three make a hook of go-redis, as redisotel is one.
func (*callers) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*callers) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (c *callers) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		c.note(ctx)
		return next(ctx, cmd)
	}
}

// traced wraps a client of rueidis, as rueidisotel does.
type traced struct {
	rueidis.Client
	*callers
}

func (c traced) Do(ctx context.Context, cmd rueidis.Completed) rueidis.RedisResult {
	c.note(ctx)
	return c.Client.Do(ctx, cmd)
}

// A tracer of the backend's client finds the caller of a Lock in the context of its request, and that of the lease in
// the Unlock's.
func TestRequestsKnowTheirCaller(t *testing.T) {
	for name, open := range map[string]func(t *testing.T, c *callers) driver.Driver{
		"postgres": func(t *testing.T, c *callers) driver.Driver {
			config, err := pgx.ParseConfig(sqltest.StartPostgres(t).URL)
			if err != nil {
				t.Fatal(err)
			}
			config.Tracer = c
			db := stdlib.OpenDB(*config)
			t.Cleanup(func() { db.Close() })
			d := sqllock.New(db, sqllock.PostgreSQL, nil)
			if err := d.CreateSchema(t.Context()); err != nil {
				t.Fatal(err)
			}
			return d
		},
		"go-redis": func(t *testing.T, c *callers) driver.Driver {
			client := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr})
			t.Cleanup(func() { client.Close() })
			client.AddHook(c)
			return goredis.New(client, nil)
		},
		"rueidis": func(t *testing.T, c *callers) driver.Driver {
			client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{redistest.Start(t).Addr}})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(client.Close)
			return redislock.New(traced{client, c}, nil)
		},
		"etcd": func(t *testing.T, c *callers) driver.Driver {
			client, err := clientv3.New(clientv3.Config{
				Endpoints: []string{etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr},
				DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(
					func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn,
						invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
						c.note(ctx)
						return invoke(ctx, method, req, reply, cc, opts...)
					})}})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { client.Close() })
			return etcdlock.New(client, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			seen := &callers{seen: map[string]int{}}
			locks := pawl.New(open(t, seen)).With(
				pawl.Options{Trace: func(ctx context.Context, e pawl.Event) context.Context {
					return context.WithValue(ctx, callerKey{}, string(e.Op))
				}})
			defer locks.Close()
			for range 10 { // the first requests may go together with what a driver asks for itself
				if err := locks.Mutex("x").Do(t.Context(), func(context.Context) error { return nil }); err != nil {
					t.Fatal(err)
				}
			}
			seen.mu.Lock()
			defer seen.mu.Unlock()
			if seen.seen["waiting"] < 2 || seen.seen["acquired"] < 2 {
				t.Errorf("requests by caller: %v", seen.seen)
			}
		})
	}
}
