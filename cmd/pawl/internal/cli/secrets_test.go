package cli

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// TestMain keeps the test binary from running its tests when bench or seckill start it as a worker.
func TestMain(m *testing.M) {
	if slices.Contains(os.Args, "--as-worker") || slices.Contains(os.Args, "--as-server") {
		os.Exit(1)
	}
	testkit.IsolateFromClouds()
	os.Exit(m.Run())
}

// syncBuilder is a strings.Builder for concurrent writers.
type syncBuilder struct {
	mu sync.Mutex
	b  strings.Builder
}

func (s *syncBuilder) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuilder) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// commandLines returns a command line for each position of each command, with value in that position.
func commandLines(value string) [][]string {
	// Operands and flags that are valid, but end the command before it serves or starts anything.
	valid := map[string][]string{
		"run": {"name", "./missing"}, "inspect": {"name"}, "unlock": {"name"}, "resize": {"name", "2"},
		"raise": {"name", "2"}, "serve": {"--listen=nowhere"}, "top": {"--once"}, "schema": {"--dialect=mysql"},
		"seckill": {"--html=missing/page.html"}, "bench": {"--compare=missing"},
		"delete-result": {"name"},
	}
	lines := [][]string{{value}, {"help", value}, {"--" + value}, {"serve", "--listen=nowhere", "main=" + value},
		{"unlock", "--token", value, "name"}, {"inspect", "--json", value}}
	for _, c := range Root().Commands() {
		name, rest := []string{c.Name()}, valid[c.Name()]
		for i := range len(rest) + 1 {
			lines = append(lines, slices.Concat(name, rest[:i], []string{value}, rest[i:]))
			if i < len(rest) && rest[i][0] != '-' {
				lines = append(lines, slices.Concat(name, rest[:i], []string{value}, rest[i+1:]))
			}
		}
		add := func(f *pflag.Flag) {
			flag := []string{"--" + f.Name + "=" + value}
			switch {
			case c.Name() == "run" && f.Name == "command": // it would be executed
			case c.Name() == "run":
				lines = append(lines, slices.Concat(name, flag, rest))
			default:
				lines = append(lines, slices.Concat(name, rest, flag))
			}
		}
		c.LocalFlags().VisitAll(add)
		c.InheritedFlags().VisitAll(add)
	}
	return lines
}

// FuzzPasswordInEveryPosition types a connection string in every argument position of every command.
func FuzzPasswordInEveryPosition(f *testing.F) {
	const secret = "hunter2"
	forms := []string{
		"redis://:PASSWORD@HOST:PORT/0",
		"postgres://app:PASSWORD@HOST:PORT/db",
		"jdbc:mysql://HOST:PORT/db?user=app&password=PASSWORD",
		"app:PASSWORD@tcp(HOST:PORT)/db",
		"host=HOST port=PORT password=PASSWORD",
		"redis-cli -a PASSWORD -u redis://HOST:PORT",
		"PGPASSWORD=PASSWORD psql postgres://HOST:PORT/db",
	}
	for i := range forms {
		f.Add(uint8(i), "", "")
	}
	f.Add(uint8(0), "1/", "@#,<%")
	f.Add(uint8(2), "@", "/")
	f.Add(uint8(5), "", ".0")
	f.Add(uint8(3), "\u202e", ">")
	// The server closes every connection.
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.Fatal(err)
	}
	defer l.Close()
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			c.Close()
		}
	}()
	host, port, _ := net.SplitHostPort(l.Addr().String())
	f.Fuzz(func(t *testing.T, form uint8, before, after string) {
		// These characters end a password in some forms, and what follows could name another host.
		ends := func(r rune) bool { return r <= ' ' || strings.ContainsRune(`&='"(`, r) }
		if strings.ContainsFunc(before+after, ends) {
			return
		}
		t.Chdir(t.TempDir())
		t.Setenv("PAWL_BACKEND", "mem:")
		value := strings.NewReplacer("PGPASSWORD", "PGPASSWORD", "PASSWORD", before+secret+after, "HOST", host,
			"PORT", port).Replace(forms[int(form)%len(forms)])
		for _, args := range commandLines(value) {
			ctx, cancel := context.WithCancel(t.Context())
			if args[0] == "seckill" || args[0] == "bench" {
				cancel()
			}
			var out syncBuilder
			execute(ctx, append([]string{"--store-timeout=50ms"}, args...), &out, &out)
			cancel()
			if strings.Contains(out.String(), secret) {
				t.Errorf("pawl %q prints the password: %s", args, out.String())
			}
		}
	})
}
