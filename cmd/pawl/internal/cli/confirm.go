package cli

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
)

func isTerminal(in io.Reader) bool {
	f, ok := in.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// confirm asks a question, and reports whether the answer is yes.
func confirm(in io.Reader, out io.Writer, question string) bool {
	fmt.Fprintf(out, "\n%s [y/N] ", question)
	answer, _ := bufio.NewReader(in).ReadString('\n')
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}

// nameOperand returns a name as the last operand of a proposed command.
func nameOperand(name string) string {
	if hasLogin(name) { // Masked, it would be another name.
		return `"${LOCK_NAME:?set it to the name, which is not shown because it has a password}"`
	}
	if strings.HasPrefix(name, "-") {
		return "-- " + watch.Quote(name)
	}
	return watch.Quote(name)
}

// passwordNote says where a proposed command gets the password, which it leaves out of the URL.
func passwordNote(t target) string {
	u, err := storeurl.Parse(t.url)
	if err == nil && u.Password != "" {
		return " with the password in PAWL_PASSWORD"
	}
	return ""
}
