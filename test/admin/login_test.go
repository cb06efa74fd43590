package page

// This file uses the page of the command pawl serve in a browser.

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// secretHash is the bcrypt hash of "s3cret", at the lowest cost.
const secretHash = "$2a$04$UrTCcIewNPi3Kb3xadwpm.X/Tvbk/FfVOor1q5HizkofblKw8oZbu"

// startServe starts pawl serve, and returns its address, which ends with a slash.
func startServe(t *testing.T, command string, args ...string) (address string, stop func()) {
	var log screen
	server := exec.Command(command, append([]string{"serve"}, args...)...)
	server.Stderr = &log
	testkit.DieWithParent(server)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	stop = func() { server.Process.Kill(); server.Wait() }
	t.Cleanup(stop)
	testkit.Eventually(t, "the server says where it is", func() bool {
		log.mu.Lock()
		defer log.mu.Unlock()
		address = regexp.MustCompile(`127\.0\.0\.1:\d+/`).FindString(log.text)
		return address != ""
	})
	return address, stop
}

func TestOpenPageFollowsThePasswordFile(t *testing.T) {
	command := buildCommand(t)
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		const ann, bob = "ann:" + secretHash + "\n", "bob:" + secretHash + "\n"
		file := filepath.Join(t.TempDir(), "users")
		write := func(text string) {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(ann + bob)

		address, stop := startServe(t, command, "--listen", "127.0.0.1:0", "--auth-file", file, "main=mem:")
		b.visit("http://bob:s3cret@" + address)
		awaitUpdate(t, b.ctx)

		write(ann + "bob:!")
		b.shows("#fresh", "Your login is no longer valid. Reload to log in.")
		b.is("the title says so", `document.title.startsWith('Login not valid')`)
		b.keep("login")

		write(ann + bob)
		b.shows("#fresh", "Live")

		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		b.shows("#fresh", "the server cannot read its password file")
		b.lacks("no longer valid")
		b.keep("no-password-file")
		other := b.another("http://ann:s3cret@" + address)
		other.shows("body", "cannot read its password file")

		stop()
		b.shows("#fresh", "No connection since")
	})
}

func TestOpenPageSaysThatItsBackendWasRenamed(t *testing.T) {
	command := buildCommand(t)
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		listen, err := testkit.FreeAddr()
		if err != nil {
			t.Fatal(err)
		}
		address, stop := startServe(t, command, "--listen", listen, "main=mem:")
		b.visit("http://" + address + "lock?store=main&name=stock")
		b.shows("h1", "stock is free")
		stop()
		b.shows("#fresh", "No connection since")

		startServe(t, command, "--listen", listen, "eu=mem:")
		b.shows("#fresh", `No backend is called "main"`, "“pawl”")
		b.lacks("No connection")
		b.keep("renamed")
		b.follow("header", "", "pawl")
		b.shows("#answer", "eu is available")
	})
}

func TestErrorNamesItsBackendOnce(t *testing.T) {
	command := buildCommand(t)
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		redis := redistest.Start(t)
		redis.Kill()
		atMostOnce := func(where, text string) {
			t.Helper()
			if strings.Count(text, redis.URL) > 1 || !strings.Contains(text, "refused") {
				t.Errorf("%s has %q", where, text)
			}
		}

		address, _ := startServe(t, command, "--listen", "127.0.0.1:0", redis.URL)
		b.visit("http://" + address)
		b.shows("#failures", "refused")
		atMostOnce("the page", eval[string](t, b.ctx, `document.querySelector('#failures').innerText`))
		atMostOnce("locks.json", get(t, "http://"+address+"locks.json"))
		b.keep("unnamed")

		once, _ := exec.Command(command, "top", "--once", redis.URL).CombinedOutput() // It fails.
		atMostOnce("pawl top --once", string(once))
		top := startTop(t, command, redis.URL)
		testkit.Eventually(t, "pawl top shows the error", func() bool { return strings.Contains(top.now(), "refused") })
		_, belowHeader, _ := strings.Cut(top.now(), "\n")
		atMostOnce("pawl top", belowHeader)
	})
}
