package server_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// as returns the product as another user reaches it, who has the tests' password.
func (s product) as(user string) product {
	server := *s.Server
	login := strings.NewReplacer("pawl:", user+":", "user=pawl", "user="+user)
	server.URL, server.DSN = login.Replace(s.URL), login.Replace(s.DSN)
	s.Server = &server
	return s
}

// behindPgBouncer returns the product as all its users reach it through a pooler.
func (s product) behindPgBouncer(t *testing.T) product {
	s.Server = sqltest.StartPgBouncer(t, s.Server, "auth_user = pawl")
	return s
}

// withOwnSchema creates a user with a schema of its own name, which the default search_path prefers.
func (s product) withOwnSchema(t *testing.T, user string) product {
	s.exec(t, fmt.Sprintf("CREATE USER %s PASSWORD '%s'; CREATE SCHEMA AUTHORIZATION %[1]s", user, s.secrets()[0]))
	return s.as(user)
}

func (s product) onCallersPool(t *testing.T) *sqllock.Driver {
	d := sqllock.New(s.pool(t, ""), s.dialect, &sqllock.Options{Table: s.table})
	t.Cleanup(func() { d.Close() })
	return d
}

func TestTablesInSeveralSchemasAreReportedOnce(t *testing.T) {
	s, warnings := postgres(t), testkit.CaptureDefaultLog(t, "several schemas")
	s.exec(t, "CREATE SCHEMA unrelated; CREATE TABLE unrelated.pawl_lock (n INT)")
	shop := s.withOwnSchema(t, "shop")
	mustAcquire(t, shop.open(t), "held", time.Minute)
	check(t, try(t, shop.onCallersPool(t), "a"))
	warnings.WantWarning(t, "with one set of tables")

	s.withParameter("search_path=public").open(t)
	warnings.WantWarning(t, "after the creation of a second set", "the new table public.pawl_lock", "use shop.pawl_lock have",
		"already in use (shop)")
	check(t, try(t, s.open(t), "b"))
	warnings.WantWarning(t, "at a later Open")

	d := shop.onCallersPool(t)
	var callers sync.WaitGroup
	for i := range 8 {
		callers.Go(func() {
			if err := try(t, d, fmt.Sprint("c", i)); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
	check(t, d.CreateSchema(within(t, soon)))
	warnings.WantWarning(t, "on the caller's pool", "leads to shop.pawl_lock", "use public.pawl_lock have", "in use (here shop)")

	third := s.withOwnSchema(t, "third")
	s.exec(t, "ALTER USER third SET search_path = third")
	check(t, third.onCallersPool(t).CreateSchema(within(t, soon)))
	warnings.WantWarning(t, "after a creation on the caller's pool", "public.pawl_lock, shop.pawl_lock", "already in use, in")

	s.table = "shop.pawl_lock"
	if err := try(t, s.onCallersPool(t), "held"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("VIOLATION: with the remedy, a lock that is held in the other schema: %v", err)
	}
	s.table = "unrelated.locks"
	s.open(t)
	s.table = "shop.locks"
	s.open(t)
	warnings.WantWarning(t, "with a schema in Options.Table")
}

// catalogReads counts the statements that look for other schemas.
type catalogReads struct{ atomic.Int64 }

func (n *catalogReads) TraceQueryStart(ctx context.Context, _ *pgx.Conn, q pgx.TraceQueryStartData) context.Context {
	if strings.Contains(q.SQL, "relnamespace") {
		n.Add(1)
	}
	return ctx
}

func (*catalogReads) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func TestOnlyTheFirstRequestLooksForSchemas(t *testing.T) {
	s, warnings := postgres(t), testkit.CaptureDefaultLog(t, "several schemas")
	s.open(t)
	useNewPool := func() {
		config, err := pgxpool.ParseConfig(s.URL)
		check(t, err)
		reads := &catalogReads{}
		config.ConnConfig.Tracer = reads
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		check(t, err)
		defer pool.Close()
		d := sqllock.NewPgx(pool, nil)
		defer d.Close()
		for range 5 {
			mustRelease(t, d, mustAcquire(t, d, "x", time.Minute))
			pool.Reset()
		}
		if n := reads.Load(); n != 1 {
			t.Errorf("%d statements have looked for schemas, want 1", n)
		}
	}
	useNewPool()
	warnings.WantWarning(t, "with one set of tables")

	ddl, err := sqllock.Schema(sqllock.PostgreSQL, nil)
	check(t, err)
	for i := range 7 {
		s.exec(t, fmt.Sprintf("CREATE SCHEMA tenant%d; SET search_path = tenant%[1]d; %s", i, ddl))
	}
	useNewPool()
	warnings.WantWarning(t, "with a schema for each tenant", "tenant4.pawl_lock and 2 more", "in use (here public)")
}

func TestLocksWorkIfTheSchemasCannotBeRead(t *testing.T) {
	t.Parallel()
	s := postgres(t)
	shop := s.withOwnSchema(t, "shop")
	s.exec(t, "REVOKE SELECT ON pg_class FROM PUBLIC")
	shop.open(t)
	check(t, try(t, shop.onCallersPool(t), "x"))
}

func TestExamineNamesSchemasAndRowSecurity(t *testing.T) {
	t.Parallel()
	s := postgres(t)
	shop := s.withOwnSchema(t, "shop")
	examine(t, shop.open(t)).want(t, "schema", driver.Fine, "the tables are in the schema shop")
	all := examine(t, s.onCallersPool(t))
	all.want(t, "schema", driver.Fine, "leads to no table, and clients that use shop.pawl_lock")
	all.want(t, "schema", driver.Fine, "already in use (shop)")

	owner := s.withParameter("search_path=public").open(t)
	examine(t, owner).want(t, "schema", driver.Fine, "leads to public.pawl_lock, and clients that use shop.pawl_lock")

	s.exec(t, "CREATE USER app PASSWORD '"+s.secrets()[0]+"'; GRANT ALL ON ALL TABLES IN SCHEMA public TO app")
	s.exec(t, "ALTER TABLE pawl_lock ENABLE ROW LEVEL SECURITY")
	s.examineAs(t, "app").want(t, "row security", driver.Fine, "in the tables pawl_lock. ")
	if f, ok := examine(t, owner)["row security"]; ok {
		t.Errorf("for the owner, who is exempt: %+v", f)
	}
}

// Row-level security is what keeps Supabase's public role away from the tables, so the remedy must not turn it off.
func TestRemedyForRowSecurityAdmitsOnlyItsUser(t *testing.T) {
	t.Parallel()
	s := postgres(t)
	s.open(t)
	for _, user := range []string{"app", "anon"} {
		s.exec(t, fmt.Sprintf("CREATE USER %s PASSWORD '%s'; GRANT ALL ON ALL TABLES IN SCHEMA public TO %[1]s", user, s.secrets()[0]))
	}
	all := []string{"pawl_lock", "pawl_lock_process", "pawl_lock_state"}
	for _, table := range all {
		s.exec(t, "ALTER TABLE "+table+" ENABLE ROW LEVEL SECURITY")
	}

	advice := s.examineAs(t, "app")["row security"].Why
	policy := regexp.MustCompile(`CREATE POLICY .*\)`).FindString(advice)
	if policy == "" || strings.Contains(advice, "then disable") {
		t.Fatalf("the advice is %q", advice)
	}
	for _, table := range all {
		s.exec(t, strings.NewReplacer("TABLE_NAME", table, "USER_NAME", "app").Replace(policy))
	}

	mustAcquire(t, s.as("app").open(t), "held", time.Minute)
	s.as("anon").exec(t, "DELETE FROM pawl_lock")
	if err := try(t, s.as("app").open(t), "held"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%safter a DELETE of the public role: %v", testkit.ViolationIf(err == nil), err)
	}
}

func TestPostgresRowsThatArePrivateAreNotShownAsFree(t *testing.T) {
	t.Parallel()
	s := postgres(t)
	mustAcquire(t, s.open(t), "held", time.Minute)
	s.withUser(t, "app", 100)
	app := s.behindPgBouncer(t).as("app")
	each := func(statement string) {
		for _, table := range []string{"pawl_lock", "pawl_lock_process", "pawl_lock_state"} {
			s.exec(t, strings.NewReplacer("TABLE_NAME", table, "USER_NAME", "app").Replace(statement))
		}
	}
	each("GRANT SELECT, INSERT, UPDATE, DELETE ON TABLE_NAME TO app; ALTER TABLE TABLE_NAME ENABLE ROW LEVEL SECURITY")

	d := app.onCallersPool(t)
	_, err := d.Inspect(within(t, soon), "held")
	testkit.WantClass(t, "Inspect", err, driver.ErrDenied, "row-level security")
	if err == nil {
		t.FailNow()
	}
	listed := errors.New("no error")
	for _, listed = range d.List(within(t, soon), "") {
	}
	testkit.WantClass(t, "List", listed, driver.ErrDenied, "row-level security")
	testkit.WantClass(t, "Try", try(t, d, "held"), driver.ErrDenied, "row-level security")

	each(regexp.MustCompile(`CREATE POLICY .*\(true\)`).FindString(err.Error()))
	if r, err := d.Inspect(within(t, soon), "held"); err != nil || len(r.Holds) != 1 {
		t.Errorf("with the policy: %+v, %v", r, err)
	}

	each("DELETE FROM TABLE_NAME") // A user with a policy still restores the state row.
	check(t, try(t, app.onCallersPool(t), "after emptying"))
	each("DELETE FROM TABLE_NAME")
	check(t, try(t, app.open(t), "after emptying"))
}
