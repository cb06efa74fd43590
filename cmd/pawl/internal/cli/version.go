package cli

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
)

func newVersion() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version, and the URL schemes that this build supports",
		Args:  cobra.NoArgs,
		RunE:  func(c *cobra.Command, _ []string) error { return printVersion(c.OutOrStdout()) },
	}
}

func printVersion(w io.Writer) error {
	version, rev := "(devel)", ""
	if b, ok := debug.ReadBuildInfo(); ok {
		version = cmp.Or(b.Main.Version, version)
		for _, s := range b.Settings {
			if s.Key == "vcs.revision" {
				rev = " " + s.Value
			}
		}
	}
	_, err := fmt.Fprintf(w, "pawl %s%s %s/%s %s\nstores: %s\n", version, rev, runtime.GOOS, runtime.GOARCH,
		runtime.Version(), strings.Join(backend.Schemes(), " "))
	return err
}

// versionLine returns the first line of pawl version.
func versionLine() string {
	var b strings.Builder
	printVersion(&b) // A Builder does not fail.
	line, _, _ := strings.Cut(b.String(), "\n")
	return line
}
