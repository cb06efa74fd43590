//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// inTemp gives the processes of a sandbox a directory of their own for temporary files.
func (s *sandbox) inTemp() string {
	s.t.Helper()
	dir := s.path("tmp")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		s.t.Fatal(err)
	}
	s.env = append(s.env, "TMPDIR="+dir)
	return dir
}

// noOffers checks that no file of an offered lock is left.
func (s *sandbox) noOffers() {
	s.t.Helper()
	testkit.Eventually(s.t, "no offer is left", func() bool {
		left, _ := filepath.Glob(filepath.Join(s.path("tmp"), "pawl-run-*"))
		return len(left) == 0
	})
}

// A pawl run inside another one of the same name works under its lock, on every backend, at any depth, also with
// another name between them; and to everybody else the name stays taken.
func TestJoin(t *testing.T) {
	t.Parallel()
	on := func(name string, open func(t *testing.T) *sandbox) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := open(t)
			s.inTemp()
			s.script("inner.sh", `
				echo $PAWL_FENCE $PAWL_MODE $PAWL_LOCK >>facts
				test "$PAWL_BACKEND_KIND" = "$1" || echo kind >>facts
				env -u PAWL_JOIN pawl run -n x true; echo other $? >>facts`)
			p := s.start("run", "x", "--", "sh", "-c", `
				echo $PAWL_FENCE $PAWL_MODE $PAWL_LOCK >>facts
				pawl run -n --status-fd 1 x -- sh inner.sh `+name+` &&
				pawl run y -- pawl run x -- pawl run --fair x -- sh -c 'test $PAWL_MODE = fair && exit 7'`)
			p.wantCode(7)
			if !strings.Contains(p.out.String(), `"acquired":true,"joined":true`) {
				t.Errorf("--status-fd wrote %q", p.out.String())
			}
			b, _ := os.ReadFile(s.path("facts"))
			lines := strings.Split(string(b), "\n")
			if len(lines) != 4 || lines[0] != lines[1] || !strings.HasSuffix(lines[0], " exclusive x") ||
				lines[2] != "other 1" {
				t.Errorf("%sfacts %q, want the same twice and the other kept out",
					testkit.ViolationIf(slices.Contains(lines, "other 0")), lines)
			}
			s.start("run", "-w", "20", "x", "--", "true").wantCode(0)
			s.noOffers()
			checkModes(s)
			if name == "zk" {
				checkShortSession(s)
			}
		})
	}
	on("file", onFiles)
	on("redis", func(t *testing.T) *sandbox { return onRedis(t, redistest.Start(t)) })
	on("postgres", func(t *testing.T) *sandbox {
		return &sandbox{t: t, dir: t.TempDir(), env: []string{"PAWL_BACKEND=" + sqltest.StartPostgres(t).URL}}
	})
	on("etcd", func(t *testing.T) *sandbox {
		return &sandbox{t: t, dir: t.TempDir(), env: []string{
			"PAWL_BACKEND=" + etcdtest.Start(t, etcdtest.Options{Debian: true}).URL}}
	})
	on("zk", func(t *testing.T) *sandbox {
		return &sandbox{t: t, dir: t.TempDir(), env: []string{
			"PAWL_BACKEND=zk://" + zktest.Start(t, zktest.Config{}).Addr}}
	})
}

// checkModes checks that the default, -x and -s are modes of one lock.
func checkModes(s *sandbox) {
	for i, c := range [][2]string{{"-v", "-x"}, {"-v", "-s"}, {"-x", "-v"}, {"-s", "-v"}} { // -v selects no mode
		name := fmt.Sprint("mode", i)
		holder := s.start("run", c[0], name, "sh", "-c",
			"touch $0.held; while ! test -e $0.go; do sleep 0.01; done; touch $0.ended", name)
		testkit.Eventually(s.t, "the holder runs", func() bool { return s.exists(name + ".held") })
		waiter := s.start("run", c[1], name, "test", "-e", name+".ended")
		for _, flag := range []string{"-n", "-w.05"} {
			switch p := s.start("run", c[1], flag, "-E", "123", name, "true"); p.code() {
			case 0:
				s.t.Errorf("VIOLATION: %s ran beside %s", c[1], c[0])
			default:
				p.wantCode(123)
			}
		}
		s.touch(name + ".go")
		holder.wantCode(0)
		if waiter.code() == 1 {
			s.t.Errorf("VIOLATION: %s did not wait for %s", c[1], c[0])
		}
		waiter.wantCode(0)
	}
}

// checkShortSession checks that the grace period follows the granted TTL. That of the requested one would be over at
// once.
func checkShortSession(s *sandbox) {
	p := s.start("run", "--ttl", "10m", "--kill-after", "1m", "--backend",
		strings.TrimPrefix(s.env[0], "PAWL_BACKEND=")+"?timeout=20s", "short",
		"sh", "-c", "sleep 0.3; echo $PAWL_TTL_MS")
	p.wantCode(0)
	if ms, _ := strconv.Atoi(strings.TrimSpace(p.out.String())); ms < 1 || ms > 20_000 {
		s.t.Errorf("PAWL_TTL_MS is %q, want the session timeout", p.out.String())
	}
}

// script writes a file for sh.
func (s *sandbox) script(name, text string) {
	s.t.Helper()
	if err := os.WriteFile(s.path(name), []byte(text), 0o644); err != nil {
		s.t.Fatal(err)
	}
}

// Those who join one lock exclude one another, except readers.
func TestJoinersExclude(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.inTemp()
	s.script("count", "0")
	s.script("add.sh", `n=$(cat count); sleep 0.02; echo $((n+1)) >count`)
	s.start("run", "x", "--", "sh", "-c", `for i in 1 2 3 4 5 6; do pawl run x -- sh add.sh & done; wait`).wantCode(0)
	if n := s.number("count"); n != 6 {
		t.Errorf("VIOLATION: counted to %d, want 6", n)
	}

	s.script("meet.sh", `touch $1; while ! test -e $2; do sleep 0.01; done`)
	s.start("run", "-x", "rw", "--", "sh", "-c",
		`pawl run -s rw -- sh meet.sh a b & pawl run -s rw -- sh meet.sh b a && wait $!`).wantCode(0)

	p := s.start("run", "x", "--", "sh", "-c", `
		pawl run x -- sh meet.sh in out & while ! test -e in; do sleep 0.01; done
		pawl run -n x true; echo $?; pawl run -w 0.1 -E 9 x true; echo $?; pawl run -n -q x echo ran; echo $?;
		touch out; wait $!`)
	p.wantCode(0)
	if got := p.out.String(); got != "1\n9\n0\n" {
		t.Errorf("%sgot %q", testkit.ViolationIf(strings.Count(got, "0") > 1 || strings.Contains(got, "ran")), got)
	}
	p.wantErr("held by another command inside the outer pawl run (exit 9)")

	for _, c := range []struct {
		outer, inner string
		code         int
		err          string
	}{
		{"-s", "-x", 64, "an exclusive run inside it would wait forever"},
		{"-x", "--fair", 0, ""},
		{"--fair", "-s", 0, ""},
		{"-s", "-n", 64, "would wait forever"},
		{"-n", "-x", 0, ""},
		{"-s", "-s", 0, ""},
		{"-x", "-x", 0, ""},
		{"-p2", "-p2", 0, ""},      // a permit of its own
		{"-p2", "--fair", 64, "2"}, // the backend says so
	} {
		p := s.start("run", c.outer, "k"+c.outer, "--", "pawl", "run", "-n", c.inner, "k"+c.outer, "--", "true")
		p.wantCode(c.code)
		p.wantErr(c.err)
	}

	// Other locks of the same name.
	s.start("run", "x", "--", "pawl", "--prefix", "other:", "run", "-n", "--status-fd", "2", "x", "--",
		"true").wantCode(0)
	s.start("run", "x", "--", "pawl", "--backend", "mem:", "run", "-n", "x", "--", "true").wantCode(0)
	s.start("--backend", "mem:", "run", "x", "--", "pawl", "--backend", "mem:", "run", "-n", "x", "--",
		"true").wantCode(0)

	p = s.start("run", "x", "--", "pawl", "run", "--max-hold", "0.5", "x", "--", "sleep", "1000")
	p.wantCode(75)
	p.wantErr("the lock was held for --max-hold 500ms")
	s.noOffers()
}

// An offer that is over is an error, and not a wait.
func TestJoinTooLate(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.inTemp()
	s.start("run", "x", "--", "sh", "-c", "echo $PAWL_JOIN >join").wantCode(0)
	b, _ := os.ReadFile(s.path("join"))
	plain := s.env
	s.env = append(s.env, "PAWL_JOIN="+strings.TrimSpace(string(b)))
	p := s.start("run", "x", "--", "true")
	p.wantCode(75)
	p.wantErr(`"x": the lock that this command runs under has ended`)
	p.wantErr("unset PAWL_JOIN (exit 75)")
	s.start("run", "--lost-exit-code", "5", "x", "--", "true").wantCode(5)
	s.start("run", "other", "--", "true").wantCode(0)
	s.env = plain
	s.start("run", "-n", "x", "--", "true").wantCode(0)
}

// leaver is a command that leaves a pawl run of the same name behind, out of its process group.
const leaver = `setsid pawl run x -- sh -c '%s' </dev/null >/dev/null 2>&1 & while ! test -e held; do sleep 0.01; done`

func leaving(script string) string { return strings.Replace(leaver, "%s", script, 1) }

// The lock is kept as long as somebody who joined it works, in whatever group.
func TestLockLastsUntilTheLastJoiner(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		s.inTemp()
		p, pgid := s.hold(leaving(holds), "-v", "--ttl", "6s")
		testkit.Eventually(t, "pawl says what it waits for", func() bool {
			return strings.Contains(p.err.String(), "has ended, but not a pawl run inside it that joined the lock")
		})
		time.Sleep(7 * time.Second) // past the ttl
		// After a stall beyond the TTL, another may run, but only if the command was ended.
		if code := s.start("run", "-n", "x", "--", "true").code(); code != 1 {
			t.Errorf("%sanother run ended with %d, want 1", testkit.ViolationIf(code == 0 && group(pgid) > 0), code)
		}
		if group(pgid) == 0 {
			t.Error("the one that joined was ended")
		}
		s.touch("go")
		p.wantCode(0)
		s.start("run", "-n", "x", "--", "true").wantCode(0)
		s.noOffers()
	})
}

// Whoever asks the outer one to end, ends those who joined too.
func TestLastChildIsSignaled(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.inTemp()
	p, pgid := s.hold(leaving(stubbornQuoted), "-v", "--ttl", "8s")
	testkit.Eventually(t, "pawl waits", func() bool { return strings.Contains(p.err.String(), "joined the lock") })
	p.Process.Signal(syscall.SIGTERM)
	p.wantCode(0)
	if n := group(pgid); n != 0 {
		t.Errorf("VIOLATION: %d processes are left", n)
	}
	s.noOffers()
}

// stubbornQuoted is stubborn, for use inside single quotes.
const stubbornQuoted = `trap "" TERM HUP INT; sleep 1000 & echo $$ >held.tmp; mv held.tmp held; wait; sleep 1000`

// Who joined is gone before the backend gives the name to another: when the backend freezes, when the outer one is
// stopped or killed.
func TestJoinedIsLost(t *testing.T) {
	t.Parallel()
	const ttl = 8 * time.Second
	for _, what := range []string{"frozen backend", "stopped", "killed", "killed in its group"} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			s := onRedis(t, server)
			s.inTemp()
			script := leaving(stubbornQuoted)
			if what == "killed in its group" {
				script = `pawl run x -- sh -c '` + stubbornQuoted + `'`
			}
			p, pgid := s.hold(script+"; sleep 1000", "--ttl", ttl.String())
			begin := time.Now()
			switch what {
			case "frozen backend":
				server.Stop()
			case "stopped":
				p.Process.Signal(syscall.SIGSTOP)
			default:
				p.Process.Kill()
			}
			goneBefore(t, pgid, begin, ttl)
			if what == "killed in its group" {
				if d := time.Since(begin); d > ttl/2 {
					t.Errorf("the watchdogs took %v", d)
				}
			}
			switch what {
			case "frozen backend":
				s.noOffers()
				p.wantCode(75)
			case "stopped":
				// The nested run ends before the outer lease expires. Wait for that expiry, or the outer run would
				// renew its lease and continue.
				time.Sleep(time.Until(begin.Add(ttl)))
				p.Process.Signal(syscall.SIGCONT)
				p.wantCode(75)
				s.noOffers()
			default:
				s.noOffers()
				p.wantCode(-int(syscall.SIGKILL))
			}
		})
	}
}

// After kill -9 of the outer pawl run, a joined command outside its process group ends before the next holder starts,
// and long before the TTL.
func TestJoinedEndsBeforeHandover(t *testing.T) {
	t.Parallel()
	for name, rest := range map[string]string{"outer command runs": "; sleep 1000", "outer command has ended": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := onFiles(t)
			s.inTemp()
			script := strings.Replace(leaving(stubbornQuoted), "pawl run", "pawl run -k 0.3", 1)
			p, pgid := s.hold(script+rest, "-v", "--ttl", "1h")
			if rest == "" {
				testkit.Eventually(t, "pawl waits", func() bool { return strings.Contains(p.err.String(), "joined") })
			}
			p.Process.Kill()
			s.start("run", "x", "--", "true").wantCode(0)
			if n := group(pgid); n != 0 {
				t.Errorf("VIOLATION: the next holder ran beside %d processes of the joined command", n)
			}
		})
	}
}

// After kill -9 of a run that has joined, the lock is kept until those that have joined it in turn have ended.
func TestKilledBetweenJoiners(t *testing.T) {
	t.Parallel()
	for name, rest := range map[string]string{"its command runs": "; sleep 1000", "its command has ended": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := onFiles(t)
			s.inTemp()
			script := strings.Replace(leaving(stubbornQuoted), "pawl run", "pawl run -k 1", 1)
			s.script("middle.sh", "echo $PPID >middle; "+script+rest)
			p, pgid := s.hold("pawl run -v x sh middle.sh", "--ttl", "1h")
			if rest == "" {
				testkit.Eventually(t, "pawl waits", func() bool {
					return strings.Contains(p.err.String(), "inside it that joined")
				})
			}
			syscall.Kill(int(s.number("middle")), syscall.SIGKILL)
			s.start("run", "x", "--", "true").wantCode(0)
			if n := group(pgid); n != 0 {
				t.Errorf("VIOLATION: the next holder ran beside %d processes of the innermost command", n)
			}
		})
	}
}

// The redirections of a script do not overwrite the descriptors that a nested run needs.
func TestJoinAfterRedirections(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.inTemp()
	s.start("run", "x", "--", "sh", "-c", `exec 3>&1 4>&1 5>&1 6>&1 7>&1 8>&1 9>&1; pawl run -n x true`).wantCode(0)
}

// A copy of the offer file does not grant the lock, even with a descriptor of that copy.
func TestJoinRefusesCopy(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.inTemp()
	p := s.start("run", "x", "--", "sh", "-c", `
		copy=$PWD/${PAWL_JOIN##*/}; cp $PAWL_JOIN $copy
		PAWL_JOIN=$copy pawl run -n x echo joined 9<$copy`)
	p.wantCode(64)
	if p.out.String() != "" {
		t.Error("VIOLATION: a command ran under a copy of the offer")
	}
}

// kill -9 of one that joined: the next one has its turn when its command is gone.
func TestKilledJoinerPassesTheLockOn(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.inTemp()
	p := s.start("run", "x", "--", "sh", "-c",
		`pawl run x -- sh -c '`+stubbornQuoted+`' & echo $! >inner.tmp; mv inner.tmp inner; wait
		pawl run x -- sh -c 'kill -0 -'$(cat held)' 2>/dev/null && echo alive >alive; exit 0'`)
	testkit.Eventually(t, "the inner command runs", func() bool { return s.exists("held") && s.exists("inner") })
	syscall.Kill(int(s.number("inner")), syscall.SIGKILL)
	p.wantCode(0)
	if s.exists("alive") && group(int(s.number("held"))) != 0 {
		t.Error("VIOLATION: the second one ran beside the first one's command")
	}
	s.noOffers()
}

// The offer has no secret.
func TestOfferHasNoSecret(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, "--requirepass", "s3cretW0rd")
	s := onFiles(t)
	s.inTemp()
	p := s.start("--backend", "redis://:s3cretW0rd@"+server.Addr, "run", "x", "--", "sh", "-c",
		`echo $PAWL_JOIN; cat ${PAWL_JOIN%%:*}`)
	p.wantCode(0)
	if out := p.out.String(); !strings.Contains(out, `"mode":"exclusive"`) || strings.Contains(out, "s3cret") {
		t.Errorf("offer: %s", out)
	}
}
