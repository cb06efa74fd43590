package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// This file runs the commands and the SQL of docs/guides/flash-sale.md.

// blocks returns the page's code blocks in a language.
func blocks(t *testing.T, language string) (code []string) {
	page, err := os.ReadFile("../../docs/guides/flash-sale.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?s)\n```"+language+"\n(.*?)\n```").FindAllSubmatch(page, -1) {
		code = append(code, string(m[1]))
	}
	return code
}

func TestCommandsOfThePage(t *testing.T) {
	t.Parallel()
	commands := strings.Split(strings.Join(blocks(t, "sh"), "\n"), "\n")
	if len(commands) != 3 {
		t.Fatalf("the page has the commands %q", commands)
	}
	for i, name := range []string{"SQLite", "MariaDB", "PostgreSQL"} {
		t.Run(name, func(t *testing.T) {
			addr := freeAddr(t)
			args := append(strings.Fields(commands[i]), "-addr", addr, "-dir", t.TempDir())
			for i, arg := range args {
				switch scheme, _, _ := strings.Cut(arg, "://"); scheme {
				case "mysql":
					args[i] = sqltest.StartMariaDB(t).URL
				case "postgres":
					args[i] = sqltest.StartPostgres(t).URL
				case "redis":
					args[i] = redistest.Start(t).URL
				}
			}
			cmd := exec.Command(args[0], args[1:]...)
			cmd.Dir = "../.."
			r := start(t, cmd, addr)
			r.awaitOpen(t)

			session := strings.Split(strings.ReplaceAll(blocks(t, "console")[0], "127.0.0.1:8080", addr), "\n")
			var printed strings.Builder
			for i := 0; i < len(session); i += 2 {
				command, want := strings.TrimPrefix(session[i], "$ "), session[i+1]
				curl := exec.Command("sh", "-c", command)
				curl.Env = append(os.Environ(), "no_proxy=127.0.0.1")
				if out, err := curl.Output(); err != nil || !strings.HasSuffix(string(out), want+"\n") {
					t.Errorf("%s printed %q, %v, want %s", command, out, err, want)
				}
				printed.WriteString(command + "\n")
			}
			if !strings.Contains(r.Output(), printed.String()) {
				t.Error("the shop prints other requests than the page")
			}
		})
	}
}

func TestOneUpdate(t *testing.T) {
	t.Parallel()
	for name, configure := range databases {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, 0, configure(t))
			if err := c.shop.createTables(t.Context()); err != nil {
				t.Fatal(err)
			}
			insert, update, _ := strings.Cut(c.shop.db.bind(blocks(t, "sql")[0]), "\n")

			visits := make([]visit, 400) // Each buyer sends the request twice at once.
			var crowd sync.WaitGroup
			for i := range visits {
				crowd.Go(func() {
					buyer := fmt.Sprint("buyer", i/2)
					for range 10 {
						response, err := sellWithoutALock(t.Context(), c.shop.db, insert, update, buyer)
						if visits[i] = (visit{buyer: buyer, response: response}); err == nil {
							return
						}
						visits[i].response = err.Error()
					}
				})
			}
			crowd.Wait()
			c.wantExactSale(visits)
		})
	}
}

// sellWithoutALock follows the page's table.
func sellWithoutALock(ctx context.Context, db database, insert, update, buyer string) (response string, err error) {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return "", err
	}
	defer tx.Rollback()

	_, err = tx.ExecContext(ctx, insert, buyer, 0)
	if isDuplicateKey(err) {
		return ordered(buyer, unpaid), nil
	}
	if err != nil {
		return "", err
	}

	result, err := tx.ExecContext(ctx, update)
	if err != nil {
		return "", err
	}
	if n, err := result.RowsAffected(); err != nil || n == 0 {
		return soldOut, err
	}
	return ordered(buyer, unpaid), tx.Commit()
}

func isDuplicateKey(err error) bool {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code == "23505"
	}
	if e, ok := errors.AsType[*sqlite.Error](err); ok {
		return e.Code() == sqlite3.SQLITE_CONSTRAINT_PRIMARYKEY
	}
	return errors.Is(err, &mysql.MySQLError{Number: 1062})
}
