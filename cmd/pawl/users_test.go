//go:build linux

package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// machine is a machine with a victim, root, and an ordinary user who attacks. Both have the program and the directory
// for temporary files.
type machine struct {
	t   *testing.T
	dir string
}

const other, sharedGroup = 4242, 4343

func newMachine(t *testing.T) *machine {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("only root can act as two users: run this test with make test-cmd, or with go test -exec sudo")
	}
	dir, err := os.MkdirTemp("", "pawl-machine-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	w := &machine{t, dir}
	w.check(os.Chmod(dir, 0o755))
	w.check(os.Mkdir(w.path("tmp"), 0o700))
	w.check(os.Chmod(w.path("tmp"), 0o777|os.ModeSticky))
	for who, uid := range map[string]int{"root": 0, "other": other} {
		w.check(os.Mkdir(w.path(who), 0o755))
		w.check(os.Chown(w.path(who), uid, uid))
	}
	self, err := os.Open("/proc/self/exe")
	w.check(err)
	defer self.Close()
	program, err := os.OpenFile(w.path("pawl"), os.O_CREATE|os.O_WRONLY, 0o755)
	w.check(err)
	_, err = io.Copy(program, self)
	w.check(err)
	w.check(program.Close())
	return w
}

func (w *machine) path(name string) string { return filepath.Join(w.dir, name) }

func (w *machine) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// as runs a script as a user, and returns its exit code and what it printed.
func (w *machine) as(uid uint32, script string, env ...string) (int, string) {
	w.t.Helper()
	who := "root"
	if uid != 0 {
		who = "other"
	}
	c := exec.Command("/bin/sh", "-c", script)
	c.Dir = w.path(who)
	c.Env = append([]string{"HOME=" + w.path(who), "TMPDIR=" + w.path("tmp"), "PATH=" + w.dir + ":/usr/bin:/bin",
		"ROOT=" + w.dir}, env...)
	c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid,
		Groups: []uint32{sharedGroup}}}
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	if err := c.Run(); c.ProcessState == nil {
		w.t.Fatal(err)
	}
	return c.ProcessState.ExitCode(), out.String()
}

func (w *machine) want(code int, uid uint32, script string, env ...string) string {
	w.t.Helper()
	got, out := w.as(uid, script, env...)
	if got != code {
		w.t.Errorf("%suser %d, %s: exit code %d, want %d: %s", violationIfRan([]string{script}, got, code), uid, script, got, code, out)
	}
	return out
}

// Root and an ordinary user of one machine, each with the locks that pawl run has by itself: neither can read, delete
// or block anything of the other's.
func TestOtherUserOnOneMachine(t *testing.T) {
	t.Parallel()
	w := newMachine(t)
	done := make(chan string)
	go func() {
		_, out := w.as(0,
			"pawl run --reason secret backup -- sh -c 'touch $ROOT/tmp/held; while ! test -e $ROOT/tmp/end; "+
				"do sleep 0.05; done' && echo whole")
		done <- out
	}()
	w.want(0, other, "while ! test -e $ROOT/tmp/held; do sleep 0.05; done")
	locks := "$ROOT/root/.local/state/pawl/locks"
	w.want(0, other, "pawl run -n backup true") // another lock
	for _, attack := range []string{"ls " + locks, "cat " + locks + "/lock-backup", "rm -f " + locks + "/lock-backup",
		"echo >" + locks + "/door", "cat $ROOT/tmp/pawl-run-*", "rm -f $ROOT/tmp/pawl-run-*",
		"pawl --backend file://" + locks + " inspect backup", "HOME=$ROOT/root pawl run -n backup true"} {
		if code, out := w.as(other, attack); code == 0 || strings.Contains(out, "secret") {
			t.Errorf("%s: exit code %d: %s", attack, code, out)
		}
	}
	w.want(1, 0, "pawl run -n backup true") // still held
	w.want(0, 0, "touch $ROOT/tmp/end")
	if out := <-done; !strings.Contains(out, "whole") {
		t.Errorf("the victim's command ended early: %s", out)
	}
	// What the victim has left is as nobody could have forged it: the next one has the lock.
	w.want(0, 0, "pawl run -n backup true")
}

// A process that outlives its pawl run has the name of a file that anybody can make now. It must not take that for a
// lock.
func TestOtherUserForgesAnOffer(t *testing.T) {
	t.Parallel()
	w := newMachine(t)
	w.check(os.WriteFile(w.path("root/late.sh"), []byte(`
		while ! test -e $ROOT/tmp/go; do sleep 0.05; done
		pawl run -n x -- echo beside the holder; echo $? >late.code`), 0o644))
	w.want(0, 0,
		`pawl run x -- sh -c 'cat ${PAWL_JOIN%%:*} >offer; echo $PAWL_JOIN >join; chmod 644 offer join;
			setsid sh late.sh >late.out 2>&1 &'`)
	w.want(0, other, `join=$(cat $ROOT/root/join); ! test -e $join || exit 9
		sed "1s/.*/09000000000000000000 09000000000000000000/" $ROOT/root/offer >$join; chmod 644 $join;
			touch $ROOT/tmp/go`)
	out := w.want(0, 0, "while ! test -s late.code; do sleep 0.05; done; cat late.code late.out")
	if ran := strings.Contains(out, "beside the holder\n"); ran || !strings.HasPrefix(out, "64\n") {
		t.Errorf("%swho has outlived its pawl run, and finds a forged lock, should end with 64: %s", testkit.ViolationIf(ran), out)
	}
}

// In a directory that root has made for a group, its users can free and block each other's locks, and nothing more: no
// file outside is read, written, changed or deleted, whatever somebody puts into the directory.
func TestOtherUserInASharedDirectory(t *testing.T) {
	t.Parallel()
	w := newMachine(t)
	w.want(0, 0,
		fmt.Sprintf("install -d -o root -g %d -m 2770 $ROOT/shared && echo precious >precious && chmod 600 precious",
			sharedGroup))
	env := "PAWL_BACKEND=file://" + w.path("shared")
	w.want(0, 0, "pawl run x -- true", env)
	w.want(0, other, "pawl run x -- pawl run y true", env)

	record := func(process string) string {
		text := fmt.Sprintf(
			`{"name":"eA==","kind":1,"last":1,"holds":[{"kind":1,"id":"a:1","token":1,"top":1,"permits":1,`+
				`"until":1,"since":1,"process":%q}],`+
				`"line":"b:1 %[1]s 1 1 0 "}`, process)
		return fmt.Sprintf("%015d %015d\n%s", 32, len(text), text)
	}
	w.check(os.WriteFile(w.path("tmp/record"), []byte(record("../root/precious")), 0o644))
	huge := fmt.Sprintf("%015d %015d\n{}", 32, 1<<62)
	w.check(os.WriteFile(w.path("tmp/huge"), []byte(huge), 0o644))
	for _, plant := range []string{
		"ln -sf $ROOT/root/precious lock-x", "ln -sf $ROOT/root/new lock-x", "mkfifo lock-x", "mkdir lock-x",
		"cp $ROOT/tmp/record lock-x", "cp $ROOT/tmp/huge lock-x", "rm -f door; ln -s $ROOT/root/precious door",
		"rm -f door; ln -s $ROOT/root/new door", "rm -f door; mkfifo door",
		"ln -s $ROOT/root/precious pipe-ABCDEFGHIJKLMNOPQRSTUVWXYZ; " +
			"sed s,../root/precious,ABCDEFGHIJKLMNOPQRSTUVWXYZ,g $ROOT/tmp/record >lock-x",
	} {
		w.want(0, other, "cd $ROOT/shared && "+plant)
		for _, use := range []string{"pawl run -n x true", "pawl --store-timeout 2 inspect x",
			"pawl --store-timeout 2 ls", "pawl run -w 0.3 y true"} {
			if code, out := w.as(0, "timeout 10 "+use, env); code == 124 || strings.Contains(out, "panic") {
				t.Errorf("after %s, %s: exit code %d: %s", plant, use, code, out)
			}
		}
		w.want(0, 0, `test "$(cat precious)" = precious && test $(stat -c %a%u precious) = 6000 && ! test -e new`)
		w.want(0, other, "cd $ROOT/shared && rm -rf lock-* pipe-* door")
	}
	w.want(0, 0, "pawl run -n x true", env)
	w.want(0, other, "pawl run -n x true", env)
}
