package page

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// secretHash is the bcrypt hash of "s3cret", at the lowest cost.
const secretHash = "$2a$04$UrTCcIewNPi3Kb3xadwpm.X/Tvbk/FfVOor1q5HizkofblKw8oZbu"

func TestOpenPageFollowsThePasswordFile(t *testing.T) {
	command := buildCommand(t)
	atBothWidths(t, func(t *testing.T, b tab) {
		const ann, bob = "ann:" + secretHash + "\n", "bob:" + secretHash + "\n"
		file := filepath.Join(t.TempDir(), "users")
		write := func(text string) {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(ann + bob)

		var log screen
		server := exec.Command(command, "serve", "--listen", "127.0.0.1:0", "--auth-file", file, "main=mem:")
		server.Stderr = &log
		testkit.DieWithParent(server)
		if err := server.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { server.Process.Kill(); server.Wait() })
		var address string
		testkit.Eventually(t, "the server says where it is", func() bool {
			log.mu.Lock()
			defer log.mu.Unlock()
			address = regexp.MustCompile(`127\.0\.0\.1:\d+/`).FindString(log.text)
			return address != ""
		})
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
		b.shows("#fresh", "Your login is no longer valid")
		other := b.another("http://ann:s3cret@" + address)
		other.shows("body", "cannot read its password file")

		server.Process.Kill()
		b.shows("#fresh", "No connection since")
	})
}
