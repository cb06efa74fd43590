package migrations

import (
	"context"
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// The first migration is slow, so that further replicas can start during it. The second waits for every statement that
// is running, and so deadlocks with a replica that waits for an advisory lock.
const (
	createTable = "CREATE TABLE users (name text); INSERT INTO users VALUES ('admin'); SELECT pg_sleep(3);"
	createIndex = "CREATE INDEX CONCURRENTLY users_name ON users (name);"
)

func TestReplicasMigrateOnce(t *testing.T) {
	for program, files := range map[string]map[string]string{
		"golangmigrate": {"1_users.up.sql": createTable, "2_index.up.sql": createIndex},
		"goose": {
			"1_users.sql": "-- +goose Up\n" + createTable,
			"2_index.sql": "-- +goose NO TRANSACTION\n-- +goose Up\n" + createIndex,
		},
	} {
		t.Run(program, func(t *testing.T) {
			dir := install(t, program, files)
			server := sqltest.StartPostgres(t)
			db := server.DB()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			replica := func() {
				c := exec.CommandContext(ctx, filepath.Join(dir, program))
				c.Dir, c.Env = dir, append(os.Environ(), "DATABASE_URL="+server.URL)
				if out, err := c.CombinedOutput(); err != nil {
					t.Errorf("a replica failed: %v\n%s", err, out)
					cancel()
				}
			}

			var replicas sync.WaitGroup
			replicas.Go(replica)
			awaitFirstMigration(ctx, t, db)
			replicas.Go(replica)
			replicas.Go(replica)
			replicas.Wait()

			var users int
			var indexed bool
			err := db.QueryRow(`SELECT (SELECT COUNT(*) FROM users), indisvalid
				FROM pg_index WHERE indexrelid = 'users_name'::regclass`).Scan(&users, &indexed)
			if err != nil || users != 1 || !indexed {
				t.Errorf("%s%d users, valid index: %t, error: %v; want one user and the index",
					testkit.ViolationIf(users > 1), users, indexed, err)
			}
		})
	}
}

// install returns a directory with the program and its migrations.
func install(t *testing.T, program string, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("go", "build", "-o", dir, "./"+program).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if err := os.Mkdir(filepath.Join(dir, "migrations"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, "migrations", name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// awaitFirstMigration returns once createTable is running, or has been applied.
func awaitFirstMigration(ctx context.Context, t *testing.T, db *sql.DB) {
	t.Helper()
	const query = `SELECT to_regclass('users') IS NOT NULL
		OR EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep')`
	for begun := false; !begun; time.Sleep(10 * time.Millisecond) {
		if err := db.QueryRowContext(ctx, query).Scan(&begun); err != nil {
			t.Errorf("the first migration has not begun: %v", err)
			return
		}
	}
}
