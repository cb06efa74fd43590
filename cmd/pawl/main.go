// Command pawl runs commands under distributed locks, and shows and manages those locks.
package main

import (
	"os"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/cli"
)

func main() {
	os.Exit(cli.Main(os.Args[1:]))
}
