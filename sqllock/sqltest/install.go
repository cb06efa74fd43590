package sqltest

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// install creates the server's data directory. Initializing one takes a second or more, so the first is kept as a
// template in the user's cache directory, and later servers copy that.
func (s *Server) install() error {
	cmd, err := s.kind.install(s)
	if err != nil {
		return err
	}
	cmd.Dir = s.Dir
	template, err := templatePath(cmd)
	if err != nil { // There may be no cache directory.
		return runCommand(cmd)
	}
	data := filepath.Join(s.Dir, "data")
	if _, err := os.Stat(template); err == nil {
		return copyDirectory(template, data)
	}
	if err := runCommand(cmd); err != nil {
		return err
	}
	saveTemplate(data, template)
	return nil
}

// templatePath returns where the result of cmd is kept. It differs with everything that the result depends on.
func templatePath(cmd *exec.Cmd) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	program, err := os.Stat(cmd.Path)
	if err != nil {
		return "", err
	}
	key := sha256.New()
	fmt.Fprintln(key, strings.ReplaceAll(cmd.String(), cmd.Dir, ""), program.Size(), program.ModTime().Unix())
	fmt.Fprintln(key, os.Getuid(), password)
	for _, v := range cmd.Environ() { // initdb stores the locale and the time zone
		if strings.HasPrefix(v, "LC_") || strings.HasPrefix(v, "LANG=") || strings.HasPrefix(v, "TZ=") {
			fmt.Fprintln(key, v)
		}
	}
	return filepath.Join(cache, "pawl", "sql-data", fmt.Sprintf("%.8x", key.Sum(nil))), nil
}

// saveTemplate copies data to template atomically. If that fails, the next server initializes a directory of its own.
func saveTemplate(data, template string) {
	if err := os.MkdirAll(filepath.Dir(template), 0o755); err != nil {
		return
	}
	scratch, err := os.MkdirTemp(filepath.Dir(template), "new")
	if err != nil {
		return
	}
	defer os.RemoveAll(scratch)
	partial := filepath.Join(scratch, "data")
	if err := copyDirectory(data, partial); err != nil { // PgBouncer has no data.
		return
	}
	os.Remove(filepath.Join(partial, "auto.cnf")) // Each MySQL generates its own server UUID.
	os.Rename(partial, template)                  // Another process may have been faster.
}

// copyDirectory preserves owners and permissions, which PostgreSQL checks.
func copyDirectory(from, to string) error { return runCommand(exec.Command("cp", "-Rp", from, to)) }

func runCommand(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
