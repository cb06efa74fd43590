//go:build unix

package watch

import (
	"os/exec"
	"strings"
	"testing"
)

func TestQuotedWordReachesACommand(t *testing.T) {
	for _, word := range []string{
		"", "deploy", "nightly report", "it's; exit 1", "-x", "a\u00a0b", "👩\u200d💻", "-\t1", "\xff7", "a\nb", "a\n", "\n\n",
		"\x1b100%s \\n '\"`exit` $(exit) $HOME) *!",
	} {
		quoted := Quote(word)
		if strings.ContainsFunc(quoted, unprintable) {
			t.Errorf("%q is not printable", quoted)
		}
		for _, shell := range []string{"sh", "bash"} {
			got, err := exec.Command(shell, "-c", "printf '[%s]' "+quoted).Output()
			if err != nil || string(got) != "["+word+"]" {
				t.Errorf("%s reads %s as %q (%v), want %q", shell, quoted, got, err, word)
			}
		}
	}
}
