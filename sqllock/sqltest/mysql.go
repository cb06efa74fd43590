package sqltest

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// StartMySQL starts a MySQL server (8.0.30 or later) and waits until it answers. args are added to its command line.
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

var mysql = kind{
	name: "mysql",
	install: func(s *Server) (*exec.Cmd, error) {
		template, err := mysqlTemplate()
		if err != nil {
			return nil, err
		}
		return exec.Command("cp", "-R", template, filepath.Join(s.Dir, "data")), writeInitFile(s)
	},
	run: func(s *Server) (*exec.Cmd, error) {
		args := append(serverArgs(s), "--mysqlx=OFF", "--skip-log-bin", "--performance-schema=OFF",
			"--innodb-redo-log-capacity=16M", "--innodb-use-native-aio=OFF", "--innodb-log-writer-threads=OFF",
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

// mysqlTemplate returns an initialized data directory to copy. Initializing takes several seconds, so the result is
// kept in the user's cache directory, once for each build of mysqld.
func mysqlTemplate() (string, error) {
	program, err := os.Stat(mysqld())
	if err != nil {
		return "", fmt.Errorf("install conda-forge's mysql-server, and set MYSQL_BIN to the directory of mysqld: %w", err)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	build := sha256.Sum256(fmt.Append(nil, mysqld(), program.Size(), program.ModTime().Unix()))
	template := filepath.Join(cache, "pawl", "mysql-data", fmt.Sprintf("%x", build[:8]))
	if _, err := os.Stat(template); err == nil {
		return template, nil
	}
	if err := os.MkdirAll(filepath.Dir(template), 0o755); err != nil {
		return "", err
	}
	scratch, err := os.MkdirTemp(filepath.Dir(template), "new")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(scratch)
	data := filepath.Join(scratch, "data")
	args := append([]string{"--no-defaults", "--initialize-insecure", "--datadir=" + data, "--tmpdir=" + scratch,
		"--innodb-redo-log-capacity=16M", "--innodb-use-native-aio=OFF"}, asRoot()...)
	if out, err := exec.Command(mysqld(), args...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	os.Remove(filepath.Join(data, "auto.cnf"))                            // Each copy generates its own server UUID.
	if err := os.Rename(data, template); err != nil && !os.IsExist(err) { // Another process may have been faster.
		return "", err
	}
	return template, nil
}
