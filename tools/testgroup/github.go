package main

import (
	"fmt"
	"io"
	"strings"
)

// maxWarning is the most bytes of a warning's message. The log has the whole output of a failure.
const maxWarning = 2000

// workflowEscaper escapes the message of a workflow command, which ends with its line.
var workflowEscaper = strings.NewReplacer("%", "%25", "\r", "%0D", "\n", "%0A")

// warnOfRepeat writes the workflow command with which GitHub Actions shows a repeated test in the summary of a run.
// Nobody reads the log of a run that has passed.
func warnOfRepeat(out io.Writer, t test, failure string) {
	message := fmt.Sprintf("%s failed and was repeated:\n%s", t, strings.TrimRight(failure, "\n"))
	if len(message) > maxWarning {
		message = strings.ToValidUTF8(message[:maxWarning], "") + "…"
	}
	fmt.Fprintf(out, "::warning title=Repeated test::%s\n", workflowEscaper.Replace(message))
}
