package process

import "os"

// commandInput is the standard input of this process. The reference also keeps its descriptor from being closed.
var commandInput = os.Stdin

// ReserveStdin leaves the standard input to the commands that [Start] runs, by replacing os.Stdin with an empty file.
// The AWS SDK passes os.Stdin to a credential process, and has no option against that. Call ReserveStdin before starting
// any goroutine that may use os.Stdin.
func ReserveStdin() error {
	if os.Stdin != commandInput {
		return nil // It is reserved already.
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	os.Stdin = null
	return nil
}
