package sqltest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// StartMySQL starts a MySQL server (8.0.21 or later) and waits until it answers. args are added to its command line.
// It ends with the test. The program mysqld is looked for in $MYSQL_BIN, by default $PAWL_SERVERS/mysql-8.4/bin;
// $PAWL_SERVERS defaults to $HOME/.cache/pawl/servers.
func StartMySQL(t testing.TB, args ...string) *Server {
	t.Helper()
	return start(t, mysql, args)
}

// UsesMySQL reports whether the environment variable PAWL_MYSQL is 1. [StartMariaDB] then starts MySQL instead, so that
// every MariaDB suite also runs on MySQL.
func UsesMySQL() bool { return os.Getenv("PAWL_MYSQL") == "1" }

// mysqlFamily returns the product that [StartMariaDB] starts.
func mysqlFamily() kind {
	if UsesMySQL() {
		return mysql
	}
	return mariadb
}

// A server ignores an option with the prefix "loose" if it is too old to know it.
var mysql = kind{
	name: "mysql",
	install: func(s *Server) (*exec.Cmd, error) {
		if _, err := os.Stat(mysqld()); err != nil {
			return nil, fmt.Errorf("install conda-forge's mysql-server, and set MYSQL_BIN to the directory of mysqld: %w", err)
		}
		args := []string{"--no-defaults", "--initialize-insecure", "--datadir=" + filepath.Join(s.Dir, "data"),
			"--tmpdir=" + s.Dir, "--loose-innodb-redo-log-capacity=16M", "--innodb-use-native-aio=OFF"}
		return exec.Command(mysqld(), append(args, asRoot()...)...), writeInitFile(s)
	},
	run: func(s *Server) (*exec.Cmd, error) {
		args := append(serverArgs(s), "--mysqlx=OFF", "--skip-log-bin", "--performance-schema=OFF",
			"--loose-innodb-redo-log-capacity=16M", "--innodb-use-native-aio=OFF", "--loose-innodb-log-writer-threads=OFF",
			"--secure-file-priv=NULL")
		return exec.Command(mysqld(), append(args, s.args...)...), nil
	},
	where:  mariadb.where,
	finish: syscall.SIGKILL,
}

func mysqld() string {
	home, _ := os.UserHomeDir()
	servers := cmp.Or(os.Getenv("PAWL_SERVERS"), filepath.Join(home, ".cache", "pawl", "servers"))
	return filepath.Join(cmp.Or(os.Getenv("MYSQL_BIN"), filepath.Join(servers, "mysql-8.4", "bin")), "mysqld")
}
