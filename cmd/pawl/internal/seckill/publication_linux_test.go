package seckill

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// This file tests the sale on a PostgreSQL database that publishes tables for logical replication.

// publisher is a database with the application's table app.invoices, and with the user guest, who is no superuser.
type publisher struct {
	server *sqltest.Server
	db     *sql.DB
}

const createInvoices = "CREATE SCHEMA app; CREATE TABLE app.invoices (id INTEGER PRIMARY KEY)"

// recordTables notes each new table in the table created, since a sale drops its tables at its end.
const recordTables = `
CREATE UNLOGGED TABLE public.created (persistence TEXT);
CREATE FUNCTION record_tables() RETURNS event_trigger SECURITY DEFINER LANGUAGE plpgsql AS $$ BEGIN
	INSERT INTO public.created SELECT relpersistence FROM pg_class
	WHERE relkind = 'r' AND oid IN (SELECT objid FROM pg_event_trigger_ddl_commands());
END $$;
CREATE EVENT TRIGGER record_tables ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION record_tables()`

func startPublisher(t *testing.T) publisher {
	server := sqltest.StartPostgres(t, "-c", "wal_level=logical", "-c", "allow_system_table_mods=on")
	p := publisher{server, server.DB()}
	execute(t, p.db, createInvoices)
	execute(t, p.db, "CREATE USER guest PASSWORD 'sesame-guest'; GRANT ALL ON SCHEMA public, app TO guest")
	execute(t, p.db, recordTables)
	return p
}

func execute(t *testing.T, db *sql.DB, statements string) {
	t.Helper()
	if _, err := db.Exec(statements); err != nil {
		t.Fatal(err)
	}
}

func number(t *testing.T, db *sql.DB, query string) (n int) {
	t.Helper()
	if err := db.QueryRow(query).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

// The values of pg_class.relpersistence.
const (
	logged   = "p"
	unlogged = "u"
)

// sell runs a sale as guest, with its tables in a schema. It checks their persistence, and what the sale says of it.
func (p publisher) sell(t *testing.T, schema, persistence string, flags ...string) {
	t.Helper()
	execute(t, p.db, "TRUNCATE created")

	url := strings.Replace(p.server.URL, "pawl:sesame-open", "guest:sesame-guest", 1) + "&search_path=" + schema
	o := program(t, append([]string{"--backend", url, "--buyers", "400", "--stock", "40"}, flags...)...)
	if o.code != 0 {
		t.Fatalf("exit code %d, stderr %q, stdout %s", o.code, o.stderr, o.stdout)
	}

	all := number(t, p.db, "SELECT count(*) FROM created")
	wanted := number(t, p.db, "SELECT count(*) FROM created WHERE persistence = '"+persistence+"'")
	if wanted != all || all != len(shopTables)+len(lockTables) {
		t.Errorf("%d of %d new tables have the persistence %q", wanted, all, persistence)
	}

	for _, text := range []string{o.stderr, o.stdout} {
		if strings.Contains(text, "unlogged") != (persistence == unlogged) {
			t.Errorf("with the persistence %q, the sale says %q", persistence, text)
		}
	}
}

func TestSaleKeepsLogicalReplicationRunning(t *testing.T) {
	t.Parallel()
	for scope, schema := range map[string]string{"ALL TABLES": "public", "TABLES IN SCHEMA app": "app"} {
		t.Run(scope, func(t *testing.T) {
			p := startPublisher(t)
			execute(t, p.db, "CREATE PUBLICATION app FOR "+scope)

			subscriber := sqltest.StartPostgres(t).DB()
			execute(t, subscriber, createInvoices)
			execute(t, subscriber, "CREATE SUBSCRIPTION app CONNECTION '"+p.server.URL+"' PUBLICATION app")

			wantReplicated := func(invoice int) {
				t.Helper()
				execute(t, p.db, fmt.Sprintf("INSERT INTO app.invoices VALUES (%d)", invoice))

				const errorCount = "SELECT sum(apply_error_count) FROM pg_stat_subscription_stats"
				testkit.Eventually(t, "the subscriber has the invoice", func() bool {
					if number(t, subscriber, errorCount) > 0 {
						t.Fatalf("VIOLATION: the subscriber has stopped before invoice %d", invoice)
					}
					return number(t, subscriber, "SELECT count(*) FROM app.invoices") == invoice
				})
			}
			wantReplicated(1)

			p.sell(t, schema, unlogged)
			wantReplicated(2)

			execute(t, subscriber, "ALTER SUBSCRIPTION app REFRESH PUBLICATION")
			wantReplicated(3)
		})
	}
}

func TestTablesAreUnloggedOnlyIfTheyMayBePublished(t *testing.T) {
	t.Parallel()
	p := startPublisher(t)

	// The steps build on each other. A renamed catalog stands for a server that is too old to have it.
	for _, step := range []struct{ name, statements, persistence string }{
		{"no publication", "SELECT", logged},
		{"a list of tables", "CREATE PUBLICATION list FOR TABLE app.invoices", logged},
		{"another schema", "CREATE PUBLICATION other FOR TABLES IN SCHEMA app", logged},
		{"unreadable catalog", "REVOKE SELECT ON pg_publication FROM PUBLIC", unlogged},
		{"PostgreSQL 14", "GRANT SELECT ON pg_publication TO PUBLIC; ALTER TABLE pg_publication_namespace RENAME TO a", logged},
		{"PostgreSQL 14, all tables", "CREATE PUBLICATION everything FOR ALL TABLES", unlogged},
		{"PostgreSQL 9", "DROP PUBLICATION everything; ALTER TABLE pg_publication RENAME TO b", logged},
	} {
		t.Run(step.name, func(t *testing.T) {
			execute(t, p.db, step.statements)
			p.sell(t, "public", step.persistence, "--strategy", "lock")
		})
	}
}
