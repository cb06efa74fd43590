package fence_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// This file tests the checks before a table is created, for each package that creates one. Each way on is taken as a user
// who is no administrator.

// creator is a package that creates its tables at its first use.
type creator struct {
	table   string
	use     func(ctx context.Context, db *sql.DB, d sqltx.Dialect, table string) error
	printed func(d sqltx.Dialect) (string, error) // what pawl schema prints; nil: a refusal has the statements
	command string                                // the value of --for
}

// lockOnce creates the tables of a driver, and uses them.
func lockOnce(ctx context.Context, d lockTables) error {
	locks := pawl.New(d)
	defer locks.Close()
	if err := d.CreateSchema(ctx); err != nil {
		return err
	}
	return locks.Mutex("x").Do(ctx, func(context.Context) error { return nil })
}

var creators = map[string]creator{
	"locks": {
		table: "pawl_lock", command: "locks",
		use: func(ctx context.Context, db *sql.DB, d sqltx.Dialect, table string) error {
			return lockOnce(ctx, sqllock.New(db, d, &sqllock.Options{Table: table}))
		},
		printed: func(d sqltx.Dialect) (string, error) { return sqllock.Schema(d, nil) },
	},
	"fence": {
		table: "pawl_fence", command: "fence",
		use: func(ctx context.Context, db *sql.DB, _ sqltx.Dialect, table string) error {
			locks := pawl.New(memlock.New())
			defer locks.Close()
			return fence.Table{Name: table}.Do(ctx, db, locks.Mutex(rand.Text()), func(context.Context, *sql.Tx) error { return nil })
		},
		printed: func(d sqltx.Dialect) (string, error) { return fence.Table{Dialect: d}.CreateTable() },
	},
	"record": {
		table: "pawl_once", command: "record",
		use: func(ctx context.Context, db *sql.DB, _ sqltx.Dialect, table string) error {
			_, err := record.OnceInTx(ctx, nil, db, record.Table{Name: table}, rand.Text(), time.Hour,
				func(context.Context, *sql.Tx) (int, error) { return 1, nil })
			return err
		},
		printed: func(d sqltx.Dialect) (string, error) { return record.Table{Dialect: d}.CreateTable() },
	},
	"shared table": {
		table: "distributed_lock",
		use: func(ctx context.Context, db *sql.DB, d sqltx.Dialect, table string) error {
			return lockOnce(ctx, tables.New(db, d, tables.Plain{Table: table, Tokens: table + "_tokens"}))
		},
	},
}

// site is a server on which a creator is tested.
type site struct {
	creator
	t       *testing.T
	server  *sqltest.Server
	dialect sqltx.Dialect
	admin   *sql.DB
}

func eachCreator(t *testing.T, d sqltx.Dialect, args []string, f func(t *testing.T, s site)) {
	t.Parallel()
	product, start := "PostgreSQL", sqltest.StartPostgres
	if d == sqltx.MySQL {
		product, start = "MariaDB", sqltest.StartMariaDB
	}
	t.Run(product, func(t *testing.T) {
		for name, c := range creators {
			t.Run(name, func(t *testing.T) {
				server := start(t, args...)
				f(t, site{c, t, server, d, server.DB()})
			})
		}
	})
}

func (s site) exec(statements ...string) {
	s.t.Helper()
	for _, statement := range statements {
		if _, err := s.admin.Exec(statement); err != nil {
			s.t.Fatalf("%s: %v", statement, err)
		}
	}
}

// addUsers creates users of PostgreSQL who may create tables in the schema public.
func (s site) addUsers(users ...string) {
	for _, user := range users {
		s.exec("CREATE USER "+user+" PASSWORD 'sesame-open'", "GRANT CREATE ON SCHEMA public TO "+user)
	}
}

// pool returns a new pool of a user, with more parameters in its DSN.
func (s site) pool(user, parameters string) *sql.DB {
	db, err := sql.Open(s.server.Driver, strings.Replace(s.server.DSN, "pawl:", user+":", 1)+parameters)
	must(s.t, err)
	s.t.Cleanup(func() { db.Close() })
	return db
}

// behindPgBouncer returns the site as it is reached through a new pooler.
func (s site) behindPgBouncer() site {
	s.server = sqltest.StartPgBouncer(s.t, s.server, "auth_user = pawl", "admin_users = pawl")
	s.server.DSN += "&default_query_exec_mode=exec"
	return s
}

func (s site) start(db *sql.DB) error { return s.use(s.t.Context(), db, s.dialect, s.table) }

// wantSchemas checks which schemas have the table.
func (s site) wantSchemas(want string) {
	s.t.Helper()
	list := "string_agg(table_schema::text, ',' ORDER BY table_schema)"
	if s.dialect == sqltx.MySQL {
		list = "GROUP_CONCAT(table_schema)"
	}
	var got sql.NullString
	must(s.t, s.admin.QueryRow("SELECT "+list+" FROM information_schema.tables WHERE table_name = '"+s.table+"'").Scan(&got))
	if got.String != want {
		s.t.Fatalf("the table is in the schemas %q, want %q", got.String, want)
	}
}

// refusal returns the text of the error with which a first use must fail.
func (s site) refusal(db *sql.DB, words ...string) string {
	s.t.Helper()
	err := s.start(db)
	if err == nil {
		s.t.Fatal("VIOLATION: the table was created")
	}
	testkit.WantClass(s.t, "the first use", err, pawl.ErrInvalid, words...)
	return err.Error()
}

// migrate runs what a refusal says is enough.
func (s site) migrate(db *sql.DB, refusal string) {
	s.t.Helper()
	_, statements, _ := strings.Cut(refusal, "it is enough to run ")
	statements = strings.TrimSuffix(statements, ": invalid")
	if s.printed != nil {
		if !regexp.MustCompile(`^the output of pawl schema --dialect \w+ --for ` + s.command + `\b`).MatchString(statements) {
			s.t.Fatalf("the way on is %q", statements)
		}
		var err error
		statements, err = s.printed(s.dialect)
		must(s.t, err)
	}

	for statement := range strings.SplitSeq(strings.TrimRight(statements, ";\n"), ";") { // as many migration tools do
		_, err := db.Exec(statement)
		must(s.t, err)
	}
}

func TestSecondTableNeedsAChosenSchema(t *testing.T) {
	eachCreator(t, sqltx.PostgreSQL, nil, func(t *testing.T, s site) {
		s.addUsers("app", "cron")
		s.exec("CREATE SCHEMA shop AUTHORIZATION app", "CREATE SCHEMA unrelated", "CREATE TABLE unrelated."+s.table+" (n INT)")
		must(t, s.start(s.pool("app", "&search_path=shop")))

		s.refusal(s.pool("app", ""), "the table shop."+s.table+" exists", "schema public")
		s.exec("ALTER DATABASE postgres SET search_path = public") // That is no choice of one client.
		pooled := s.behindPgBouncer()
		refusal := s.refusal(pooled.pool("cron", ""), `"schema.table"`, "RECONNECT")
		s.wantSchemas("shop,unrelated")

		// The two ways to the existing table.
		must(t, s.use(t.Context(), pooled.pool("app", ""), s.dialect, "shop."+s.table))
		alter := regexp.MustCompile(`ALTER ROLE cron .* SCHEMA_NAME`).FindString(refusal)
		s.exec("GRANT app TO cron", strings.Replace(alter, "SCHEMA_NAME", "shop", 1))
		console, err := pgconn.Connect(t.Context(), strings.Replace(pooled.server.URL, "/postgres?", "/pgbouncer?", 1))
		must(t, err)
		defer console.Close(t.Context())
		must(t, console.Exec(t.Context(), "RECONNECT").Close())
		must(t, s.start(pooled.pool("cron", "")))
		s.wantSchemas("shop,unrelated")
	})
}

func TestChosenSchemaGetsATableOfItsOwn(t *testing.T) {
	eachCreator(t, sqltx.PostgreSQL, nil, func(t *testing.T, s site) {
		for _, user := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
			s.exec("CREATE USER "+user+" PASSWORD 'sesame-open'", "CREATE SCHEMA AUTHORIZATION "+user)
		}
		must(t, s.start(s.pool("a", "")))

		must(t, s.start(s.pool("b", "&search_path=b")))
		must(t, s.start(s.pool("c", "&options="+url.QueryEscape("-csearch_path=c"))))

		afterSet := s.pool("d", "")
		afterSet.SetMaxOpenConns(1)
		_, err := afterSet.Exec("SET search_path = d")
		must(t, err)
		must(t, s.start(afterSet))

		s.exec("ALTER ROLE e SET search_path = e", "ALTER ROLE f IN DATABASE postgres SET search_path = f")
		pooled := s.behindPgBouncer()
		must(t, s.start(pooled.pool("e", "")))
		must(t, s.start(pooled.pool("f", "")))

		// A second service that relies on "$user" gets its way on.
		s.refusal(s.pool("g", ""), "(and 5 more in other schemas)", "or g to keep apart")
		must(t, s.use(t.Context(), s.pool("g", ""), s.dialect, "g."+s.table))
		must(t, s.start(s.pool("g", ""))) // The table exists now.

		s.exec("REVOKE SELECT ON pg_class FROM PUBLIC")
		must(t, s.start(s.pool("h", "")))
		s.wantSchemas("a,b,c,d,e,f,g,h")
	})
}

func TestSearchPathThatOnlyAddsSchemasChoosesNone(t *testing.T) {
	eachCreator(t, sqltx.PostgreSQL, nil, func(t *testing.T, s site) {
		s.addUsers("app", "plain", "owner", "first", "alone", "upper")
		s.exec("CREATE SCHEMA shop AUTHORIZATION app", "CREATE SCHEMA extensions")
		for _, user := range []string{"owner", "first", "alone", "upper"} {
			s.exec("CREATE SCHEMA AUTHORIZATION " + user)
		}
		must(t, s.start(s.pool("app", "&search_path=shop")))

		for _, path := range []string{`"$user", public, extensions`, `"\$user", public, extensions`, "misspelled, public"} {
			for _, user := range []string{"plain", "owner"} {
				s.exec("ALTER ROLE " + user + " SET search_path = " + path)
				s.refusal(s.pool(user, ""), "the table shop."+s.table+" exists")
			}
		}
		s.wantSchemas("shop")

		s.exec(`ALTER ROLE first SET search_path = "first", public, extensions`, `ALTER ROLE alone SET search_path = "$user"`)
		must(t, s.start(s.pool("first", "")))
		must(t, s.start(s.pool("alone", "")))
		must(t, s.start(s.pool("upper", "&search_path=UPPER,extensions")))
		s.wantSchemas("alone,first,shop,upper")
	})
}

func TestTableFurtherDownTheSearchPathIsUsed(t *testing.T) {
	eachCreator(t, sqltx.PostgreSQL, nil, func(t *testing.T, s site) {
		s.exec("CREATE SCHEMA tenant")
		must(t, s.start(s.pool("pawl", "")))
		must(t, s.start(s.pool("pawl", "&search_path=tenant,public")))
		s.wantSchemas("public")
	})
}

func TestPublishedTableIsNotCreated(t *testing.T) {
	eachCreator(t, sqltx.PostgreSQL, []string{"-c", "wal_level=logical"}, func(t *testing.T, s site) {
		const addSlot = "SELECT pg_create_logical_replication_slot('shop', 'pgoutput')"
		s.addUsers("app")
		s.exec("CREATE SCHEMA other AUTHORIZATION app", "CREATE PUBLICATION whole FOR ALL TABLES")
		works := func(what, table string) {
			t.Helper()
			if err := s.use(t.Context(), s.pool("app", ""), s.dialect, table); err != nil {
				t.Errorf("%s: %v", what, err)
			}
		}
		works("without a slot", "no_slot")
		s.exec("SELECT pg_create_logical_replication_slot('capture', 'test_decoding')")
		works("with the slot of another plugin", "other_plugin")

		s.exec(addSlot)
		s.refusal(s.pool("app", ""), "the publication whole", "Logical replication")
		works("with a table that exists", "no_slot")

		s.exec("DROP PUBLICATION whole", "CREATE PUBLICATION list FOR TABLE no_slot")
		works("with a list of tables", "not_listed")
		s.exec("CREATE PUBLICATION part FOR TABLES IN SCHEMA public")
		works("in another schema", "other.not_published")
		pooled := s.behindPgBouncer().pool("app", "")
		refusal := s.refusal(pooled, "the publication part")
		s.wantSchemas("")

		s.migrate(pooled, refusal)
		must(t, s.start(pooled))

		s.exec("REVOKE SELECT ON pg_publication FROM PUBLIC")
		works("if the publications cannot be read", "no_publications")
		s.exec("GRANT SELECT ON pg_publication TO PUBLIC", "REVOKE SELECT ON pg_replication_slots FROM PUBLIC")
		works("if the slots cannot be read", "no_slots")
	})
}

func TestPublicRolesGetNoNewTable(t *testing.T) {
	eachCreator(t, sqltx.PostgreSQL, nil, func(t *testing.T, s site) {
		s.addUsers("app", "anon", "authenticated", "colleague")
		s.exec("ALTER DEFAULT PRIVILEGES FOR ROLE app GRANT ALL ON TABLES TO anon, authenticated, colleague")
		readable := func(role string) (tables int) {
			must(t, s.admin.QueryRow("SELECT count(*) FROM pg_tables WHERE schemaname = 'public' AND "+
				"has_table_privilege($1, schemaname || '.' || tablename, 'SELECT, DELETE, TRUNCATE')", role).Scan(&tables))
			return tables
		}

		pooled := s.behindPgBouncer()
		var replicas sync.WaitGroup
		errs := make([]error, 4)
		for i := range errs {
			db := pooled.pool("app", "")
			replicas.Go(func() { errs[i] = s.start(db) })
		}
		replicas.Wait()
		must(t, errors.Join(errs...))
		if n := readable("anon") + readable("authenticated"); n > 0 {
			t.Errorf("VIOLATION: the public roles have privileges on %d tables", n)
		}
		if readable("colleague") != readable("app") {
			t.Error("another role has lost its default privileges")
		}

		s.exec("GRANT SELECT ON " + s.table + " TO anon")
		must(t, s.start(s.pool("app", "")))
		if readable("anon") != 1 {
			t.Error("a privilege on a table that existed was revoked")
		}
		must(t, s.use(t.Context(), s.pool("anon", ""), s.dialect, "of_anon"))
	})
}

func TestBinaryLogOfStatements(t *testing.T) {
	args := []string{"--log-bin=binlog", "--server-id=1", "--binlog-format=STATEMENT"}
	eachCreator(t, sqltx.MySQL, args, func(t *testing.T, s site) {
		s.exec("CREATE USER app IDENTIFIED BY 'sesame-open'", "GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON pawl.* TO app")
		if s.command == "fence" || s.command == "record" { // A replica applies their claims and records.
			must(t, s.start(s.pool("app", "")))
			return
		}

		refusal := s.refusal(s.pool("app", ""), "binlog_format is STATEMENT")
		s.wantSchemas("")
		s.migrate(s.pool("app", ""), refusal)
		must(t, s.start(s.pool("app", "")))

		s.exec(regexp.MustCompile(`SET GLOBAL [^,]*`).FindString(refusal))
		must(t, s.use(t.Context(), s.pool("app", ""), s.dialect, "after_the_remedy"))
	})
}

func TestFormatOfNoBinaryLogIsIgnored(t *testing.T) {
	eachCreator(t, sqltx.MySQL, []string{"--binlog-format=STATEMENT"}, func(t *testing.T, s site) {
		must(t, s.start(s.pool("pawl", "")))
	})
}
