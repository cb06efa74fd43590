//go:build linux

package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// wantRefused checks that the commands which write and those which only read exit with code, whatever -w is.
func wantRefused(t *testing.T, url string, code int, message string) {
	t.Helper()
	s := onURL(t, url)
	s.expect(code, message, "run", "-w", "1h", "x", "--", "true")
	s.expect(code, message, "acquire", "-w", "1h", "--ttl", "1h", "x")
	s.expect(code, message, "ls")
	s.expect(code, message, "inspect", "x")
	s.expect(2, "", "doctor")
}

func TestRefusedLoginEndsTheCommand(t *testing.T) {
	t.Parallel()
	t.Run("a locked account", func(t *testing.T) {
		t.Parallel()
		server := sqltest.StartMariaDB(t)
		if _, err := server.DB().Exec("ALTER USER pawl ACCOUNT LOCK"); err != nil {
			t.Fatal(err)
		}
		wantRefused(t, server.URL, 77, "unlock it")
		onFiles(t).expect(77, "unlock it", "seckill", "--backend", server.URL)
	})

	t.Run("an expired password", func(t *testing.T) {
		t.Parallel()
		server := sqltest.StartMariaDB(t)
		if _, err := server.DB().Exec("ALTER USER pawl PASSWORD EXPIRE"); err != nil {
			t.Fatal(err)
		}
		wantRefused(t, server.URL, 77, "expired")
		wantRefused(t, server.URL+"?layout=shedlock", 77, "expired")
	})

	t.Run("a server without TLS", func(t *testing.T) {
		t.Parallel()
		for _, url := range []string{
			strings.Replace(sqltest.StartPostgres(t).URL, "sslmode=disable", "sslmode=require", 1),
			sqltest.StartMariaDB(t, "--skip-ssl").URL + "?tls=true",
		} {
			wantRefused(t, url, 77, "turns TLS off")
			onFiles(t).expect(77, "turns TLS off", "seckill", "--backend", url)
		}
	})

	t.Run("no privilege on the database", func(t *testing.T) {
		t.Parallel()
		server := sqltest.StartPostgres(t)
		for _, statement := range []string{"CREATE ROLE app LOGIN PASSWORD 'pw'", "REVOKE CONNECT ON DATABASE postgres FROM PUBLIC"} {
			if _, err := server.DB().Exec(statement); err != nil {
				t.Fatal(err)
			}
		}
		wantRefused(t, "postgres://app:pw@"+server.Addr+"/postgres?sslmode=disable", 77, "permission denied")
	})

	t.Run("an outage that quotes a refusal", func(t *testing.T) {
		t.Parallel()
		url := strings.Replace(sqltest.StartPostgres(t).URL, "/postgres?", "/authentication%20failed?", 1)
		onURL(t, url).expect(69, "does not exist", "ls")
	})

	t.Run("PgBouncer", func(t *testing.T) {
		t.Parallel()
		server := sqltest.StartPostgres(t)
		pooler := sqltest.StartPgBouncer(t, server, "auth_user = pawl", "client_login_timeout = 1")
		unknown := strings.Replace(pooler.URL, "pawl:", "unknown:", 1)
		wantRefused(t, unknown, 77, "no such user")
		onFiles(t).expect(77, "no such user", "seckill", "--backend", unknown)

		server.Kill()
		s := onURL(t, unknown)
		s.expect(69, "timed out after", "run", "-w", "1", "x", "--", "true")
		s.expect(69, "", "ls")
	})

	t.Run("etcd", func(t *testing.T) {
		t.Parallel()
		cluster := etcdtest.Start(t, etcdtest.Options{})
		admin := cluster.Client()
		_, addErr := admin.UserAdd(t.Context(), "root", "s3cret")
		_, grantErr := admin.UserGrantRole(t.Context(), "root", "root")
		_, enableErr := admin.AuthEnable(t.Context())
		if err := errors.Join(addErr, grantErr, enableErr); err != nil {
			t.Fatal(err)
		}
		wantRefused(t, "etcd://"+cluster.Members[0].Addr, 77, "user name and password")
	})

	t.Run("ZooKeeper", func(t *testing.T) {
		t.Parallel()
		ca := certtest.NewAuthority(t)
		expired := ca.Relay(zktest.Start(t, zktest.Config{}).Addr, "127.0.0.1", -time.Minute)
		onURL(t, "zks://"+expired+"?ca="+ca.File).expect(77, "expired", "run", "-w", "1h", "x", "--", "true")
	})

	t.Run("a file that is no database", func(t *testing.T) {
		t.Parallel()
		file := filepath.Join(t.TempDir(), "text")
		if err := os.WriteFile(file, []byte(strings.Repeat("no database\n", 100)), 0o600); err != nil {
			t.Fatal(err)
		}
		wantRefused(t, "sqlite://"+file, 64, "choose another file")
	})
}
