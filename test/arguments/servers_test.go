package arguments

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/fence"
	goredisfence "github.com/pawl-lock/pawl/redislock/goredis/redisfence"
	"github.com/pawl-lock/pawl/redislock/redisfence"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/pgxfence"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

func TestGuardsOnServers(t *testing.T) { checkAll(t, redisCases, pgxCases) }

// keepingClient keeps its commands. rueidis does that too: it still sends a command whose context has ended.
type keepingClient struct {
	rueidis.Client
	caller *caller
}

func (k keepingClient) Do(ctx context.Context, cmd rueidis.Completed) rueidis.RedisResult {
	k.caller.keep(slices.Clone(cmd.Commands()))
	return k.Client.Do(ctx, cmd)
}

func rueidisGuard(c *caller) *redisfence.Guard {
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{redistest.Start(c.T).Addr}})
	c.must(err)
	c.Cleanup(client.Close)
	return redisfence.New(keepingClient{client, c}, temporaryFields[redisfence.Options](c))
}

func goRedisGuard(c *caller) *goredisfence.Guard {
	client := redis.NewClient(&redis.Options{Addr: redistest.Start(c.T).Addr})
	c.Cleanup(func() { client.Close() })
	return goredisfence.New(client, temporaryFields[goredisfence.Options](c))
}

func guardCase[G fence.Guard](open func(*caller) G, claim func(G, context.Context, string, fence.Lease) error) func(*caller) {
	return func(c *caller) {
		guard := open(c)
		c.claims(guard.Claim, func(ctx context.Context, resource string, l fence.Lease) error {
			return claim(guard, ctx, resource, l)
		})
	}
}

func scriptCase[G fence.Guard, Result any](open func(*caller) G,
	exec func(context.Context, G, string, fence.Lease, []string, []string) Result, errorOf func(Result) error) func(*caller) {
	return func(c *caller) {
		guard := open(c)
		c.claims(guard.Claim, func(ctx context.Context, resource string, l fence.Lease) error {
			result := exec(ctx, guard, resource, l, []string{c.temporary("key")}, []string{c.temporary("argument")})
			c.keep(result)
			return errorOf(result)
		})
	}
}

const script = "return 1"

var (
	rueidisScript = redisfence.NewScript(script)
	goRedisScript = goredisfence.NewScript(script)
)

var redisCases = cases{
	"redislock/redisfence.New":               func(c *caller) { c.keep(rueidisGuard(c)) },
	"redislock/redisfence.NewScript":         func(c *caller) { c.keep(redisfence.NewScript(c.temporary(script))) },
	"redislock/redisfence.Guard.Claim":       guardCase(rueidisGuard, (*redisfence.Guard).Claim),
	"redislock/redisfence.Guard.ClaimShared": guardCase(rueidisGuard, (*redisfence.Guard).ClaimShared),
	"redislock/redisfence.Guard.Check":       guardCase(rueidisGuard, (*redisfence.Guard).Check),
	"redislock/redisfence.Script.Exec":       scriptCase(rueidisGuard, rueidisScript.Exec, rueidis.RedisResult.Error),
	"redislock/redisfence.Script.ExecShared": scriptCase(rueidisGuard, rueidisScript.ExecShared, rueidis.RedisResult.Error),

	"redislock/goredis/redisfence.New":               func(c *caller) { c.keep(goRedisGuard(c)) },
	"redislock/goredis/redisfence.NewScript":         func(c *caller) { c.keep(goredisfence.NewScript(c.temporary(script))) },
	"redislock/goredis/redisfence.Guard.Claim":       guardCase(goRedisGuard, (*goredisfence.Guard).Claim),
	"redislock/goredis/redisfence.Guard.ClaimShared": guardCase(goRedisGuard, (*goredisfence.Guard).ClaimShared),
	"redislock/goredis/redisfence.Guard.Check":       guardCase(goRedisGuard, (*goredisfence.Guard).Check),
	"redislock/goredis/redisfence.Script.Exec":       scriptCase(goRedisGuard, goRedisScript.Exec, (*redis.Cmd).Err),
	"redislock/goredis/redisfence.Script.ExecShared": scriptCase(goRedisGuard, goRedisScript.ExecShared, (*redis.Cmd).Err),
}

func (c *caller) postgres() *pgxpool.Pool {
	pool, err := pgxpool.New(c.ctx, sqltest.StartPostgres(c.T).URL)
	c.must(pool, err)
	c.Cleanup(pool.Close)
	c.createTables(pgxfence.Pool(pool), fence.PostgreSQL)
	return pool
}

func pgxCase(claim func(context.Context, pgx.Tx, fence.Table, string, fence.Lease) error) func(*caller) {
	return func(c *caller) {
		tx, err := c.postgres().Begin(c.ctx)
		c.must(err)
		defer tx.Rollback(c.ctx)

		raise := func(ctx context.Context, resource string, l fence.Lease) error {
			return pgxfence.Claim(ctx, tx, c.marks(fence.PostgreSQL), resource, l)
		}
		c.claims(raise, func(ctx context.Context, resource string, l fence.Lease) error {
			return claim(ctx, tx, c.marks(fence.PostgreSQL), resource, l)
		})
	}
}

var pgxCases = cases{
	"sqllock/pgxfence.Claim":       pgxCase(pgxfence.Claim),
	"sqllock/pgxfence.ClaimShared": pgxCase(pgxfence.ClaimShared),
	"sqllock/pgxfence.OnceFenced": func(c *caller) {
		insert := func(context.Context, pgx.Tx) (int, error) { return 1, nil }
		c.must(pgxfence.OnceFenced(c.ctx, c.postgres(), c.locks.Mutex("stock"), c.temporary("key"), time.Hour, insert))
	},
	"sqllock/pgxfence.OnceInTx": func(c *caller) {
		insert := func(ctx context.Context, _ pgx.Tx) (int, error) { return 1, c.work(ctx) }
		table := c.records(fence.PostgreSQL)
		c.must(pgxfence.OnceInTx(c.ctx, c.locks, c.postgres(), table, c.temporary("key"), time.Hour, insert))
	},
}
