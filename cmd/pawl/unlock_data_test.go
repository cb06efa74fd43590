//go:build linux

package main

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// This file tests the warning before a force-release that may delete an application's data. test/admin has the web UI.

const dataWarning = "deletes this key, which may be an application's data"

// wantDataWarning checks that every way to a force-release of x has the warning, or that none has. It releases nothing.
func (s *sandbox) wantDataWarning(want bool) {
	s.t.Helper()
	check := func(where, text string) {
		s.t.Helper()
		if strings.Contains(text, dataWarning) != want {
			s.t.Errorf("%s: want the warning: %v, got %q", where, want, text)
		}
	}

	script := s.start("unlock", "x")
	script.wantCode(64)
	check("without a terminal", script.err.String())

	wrongToken := s.start("unlock", "--token", "1", "x")
	wrongToken.wantCode(1)
	if strings.Contains(wrongToken.err.String(), "pawl unlock") {
		check("after a wrong token", wrongToken.err.String())
	}

	terminal := s.on("pawl", "unlock", "x")
	terminal.await("[y/N]")
	check("before the question", terminal.text.String())
	terminal.keys("n\n")
	terminal.await("not released")
}

// wantRefusal checks that no way offers a force-release of x or warns of one, and that each names the way on.
func (s *sandbox) wantRefusal(wayOn string) {
	s.t.Helper()
	check := func(where, text string) {
		s.t.Helper()
		offers := strings.Contains(text, "pawl unlock") || strings.Contains(text, "[y/N]")
		if offers || strings.Contains(text, dataWarning) || !strings.Contains(text, wayOn) {
			s.t.Errorf("%s: want only a refusal with %q, got %q", where, wayOn, text)
		}
	}

	script := s.start("unlock", "x")
	script.wantCode(64)
	check("without a terminal", script.err.String())

	terminal := s.on("pawl", "unlock", "x")
	terminal.await(wayOn)
	check("on a terminal", terminal.text.String())
}

// runProposedUnlock runs the command that pawl unlock prints for a script.
func (s *sandbox) runProposedUnlock() {
	s.t.Helper()
	script := s.start("unlock", "x")
	script.wantCode(64)
	_, command, _ := strings.Cut(script.err.String(), "run:\n")

	unlock := s.startCommand(exec.Command("sh", "-c", command))
	unlock.wantCode(0)
	if printed := unlock.out.String() + unlock.err.String(); printed != "" {
		s.t.Errorf("%s printed %q", command, printed)
	}
}

func TestUnlockWarnsOfDataOnRedis(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		layout string
		write  []string
	}{
		"a cached value":      {"plain", []string{"SET", "x", "{}"}},
		"a hash of counters":  {"redisson", []string{"HSET", "x", "sku:1001", "2"}},
		"a hash with a clock": {"redisson", []string{"HSET", "x", "user:7", "1798225340305223"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			s := onURL(t, server.URL+"?layout="+c.layout)
			server.Do(c.write...)
			server.Do("EXPIRE", "x", "600")

			s.wantDataWarning(true)
			s.expect(0, "", "inspect", "x")

			s.runProposedUnlock()
			if reply := server.Do("TYPE", "x"); reply != "none" {
				t.Errorf("the key is still a %s", reply)
			}
		})
	}
}

func TestUnlockLeavesDataThatNeverExpiresOnRedis(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do("HSET", "cart", "sku:1001", "2")
	onURL(t, server.URL+"?layout=redisson").expect(1, "is free", "unlock", "cart")

	server.Do("SET", "x", "100")
	onURL(t, server.URL+"?layout=plain").wantRefusal("delete it with DEL")
	if server.Do("GET", "x") != "100" || server.Do("HGET", "cart", "sku:1001") != "2" {
		t.Error("VIOLATION: data was deleted")
	}
}

// grantLease begins a shell script whose arguments are the command etcdctl. It sets the variable lease to the ID of a
// new lease, without leading zeros, as keys have it.
const grantLease = `lease=$("$@" lease grant 600 | cut -d ' ' -f 2 | sed 's/^0*//'); `

func TestUnlockWarnsOfDataOnEtcd(t *testing.T) {
	t.Parallel()
	addr := etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr
	etcdctl, err := etcdtest.Etcdctl()
	if err != nil {
		t.Fatal(err)
	}
	s := onURL(t, "etcd://"+addr+"/app")

	run := func(script string) {
		s.startCommand(exec.Command("sh", "-ec", grantLease+script, "sh", etcdctl, "--endpoints", addr)).wantCode(0)
	}

	for write, isForeign := range map[string]bool{
		`"$@" put --lease "$lease" "app/x/$lease/leader" web-1`:  true,
		`"$@" put --lease "$lease" "app/x/$lease" 10.0.0.7:8080`: true,  // a registration, or a concurrency.Election
		`"$@" put --lease "$lease" "app/x/$lease" ''`:            false, // a concurrency.Mutex
	} {
		run(write)
		s.wantDataWarning(isForeign)

		s.runProposedUnlock()
		s.expect(1, "", "inspect", "x")
	}

	run(`"$@" put --lease "$lease" app/x/42/owner alice; "$@" put app/x/17/year 2026`)
	s.expect(1, "is free", "unlock", "x")
	s.expect(1, "has no result", "delete-result", "x")

	run(`"$@" put --lease "$lease" app/x/17 '{"id":"17","label":"rush"}'`)
	s.wantRefusal("etcdctl del")
	run(`test "$("$@" get --prefix --keys-only app/x/ | grep -c .)" = 3`)
}

func TestUnlockWarnsOfDataOnZooKeeper(t *testing.T) {
	t.Parallel()
	addr := zktest.Start(t, zktest.Config{}).Addr
	conn, _, err := zk.Connect([]string{addr}, time.Minute, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	create := func(path string, flags int32) string {
		created, err := conn.Create(path, []byte("10.0.0.7"), flags, zk.WorldACL(zk.PermAll))
		if err != nil {
			t.Fatal(err)
		}
		return created
	}
	create("/app", zk.FlagPersistent)
	create("/app/x", zk.FlagPersistent)
	s := onURL(t, "zk://"+addr+"/app")

	for node, flags := range map[string]int32{"block-0000000001": zk.FlagPersistent, "latch-": zk.FlagSequence} {
		path := create("/app/x/"+node, flags)
		s.wantRefusal("zkCli.sh")
		if err := conn.Delete(path, -1); err != nil {
			t.Fatal(err)
		}
	}

	const protected = "_c_0f1e2d3c-4b5a-4678-9abc-def012345678-" // by Curator's withProtection
	for _, c := range []struct {
		node   string
		flags  int32
		isData bool
	}{
		{"block-", zk.FlagEphemeralSequential, true},
		{protected + "member-", zk.FlagEphemeralSequential, true},
		{protected + "web-1", zk.FlagEphemeral, true},

		// The locks of Curator, of kazoo, and of ZooKeeper's recipe.
		{protected + "lock-", zk.FlagEphemeralSequential, false},
		{protected + "latch-", zk.FlagEphemeralSequential, false},
		{protected + "__READ__", zk.FlagEphemeralSequential, false},
		{protected + "__WRIT__", zk.FlagEphemeralSequential, false},
		{"0123456789abcdef0123456789abcdef__lock__", zk.FlagEphemeralSequential, false},
		{"0123456789abcdef0123456789abcdef__rlock__", zk.FlagEphemeralSequential, false},
		{"lock-", zk.FlagEphemeralSequential, false},
	} {
		path := create("/app/x/"+c.node, c.flags)
		s.wantDataWarning(c.isData)

		if err := conn.Delete(path, -1); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUnlockDoesNotWarnOfALock(t *testing.T) {
	t.Parallel()
	for _, query := range []string{"", "?layout=plain", "?layout=redisson"} {
		t.Run("pawl's hold"+query, func(t *testing.T) {
			t.Parallel()
			s := onURL(t, redistest.Start(t).URL+query)
			s.hold(holds)
			s.wantDataWarning(false)
		})
	}

	t.Run("Redisson's hold", func(t *testing.T) {
		t.Parallel()
		server := redistest.Start(t)
		server.Do("HSET", "x", "8743c9c0-0795-4907-87fd-6c719a6b4586:1", "1")
		onURL(t, server.URL+"?layout=redisson").wantDataWarning(false)
	})

	t.Run("a minimum hold", func(t *testing.T) {
		own, redisson := redistest.Start(t).URL, redistest.Start(t).URL+"?layout=redisson"
		etcd := etcdtest.Start(t, etcdtest.Options{}).URL
		plain := redistest.Start(t).URL + "?layout=plain"
		for _, s := range []*sandbox{onFiles(t), onURL(t, own), onURL(t, redisson), onURL(t, plain), onURL(t, etcd)} {
			s.abandon()
			s.wantDataWarning(false)
		}
	})
}

// On etcd, the key of a leader has no label.
func TestUnlockDoesNotWarnOfALeadersMinimumHold(t *testing.T) {
	t.Parallel()
	url := etcdtest.Start(t, etcdtest.Options{}).URL
	backend, err := etcdlock.Open(t.Context(), url, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(backend)
	defer locks.Close()

	lease, err := locks.With(pawl.Options{MinHold: time.Hour}).Election("x").Campaign(t.Context(), "web-1")
	if err != nil {
		t.Fatal(err)
	}
	if err := lease.Unlock(); err != nil {
		t.Fatal(err)
	}
	onURL(t, url).wantDataWarning(false)
}

func TestDoctorWarnsOfData(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do("SET", "x", "100")

	report := onURL(t, server.URL+"?layout=plain").expect(0, "", "doctor")
	if !strings.Contains(report, "pawl unlock; first check that its key is not an application's data") {
		t.Errorf("the doctor says:\n%s", report)
	}
}

func TestTopWarnsOfData(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do("SET", "x", "100")

	c := onURL(t, server.URL+"?layout=plain").on("pawl", "top")
	c.await("never expires")
	c.keys("b")
	c.await("Cannot force-release")

	server.Do("EXPIRE", "x", "600")
	c = onURL(t, server.URL+"?layout=plain").on("pawl", "top")
	c.await("1 held")
	c.keys("b")
	c.await(dataWarning)
}

func TestTopWarnsOfDataOnEtcd(t *testing.T) {
	t.Parallel()
	addr := etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr
	etcdctl, err := etcdtest.Etcdctl()
	if err != nil {
		t.Fatal(err)
	}
	s := onURL(t, "etcd://"+addr+"/app")
	const write = grantLease + `"$@" put --lease "$lease" "app/jobs/$lease/owner" alice`
	s.startCommand(exec.Command("sh", "-ec", write, "sh", etcdctl, "--endpoints", addr)).wantCode(0)

	c := s.on("pawl", "top")
	c.await("jobs")
	c.keys("\r")
	c.await("holder  ")
	c.keys("b")
	c.await(dataWarning)
}
