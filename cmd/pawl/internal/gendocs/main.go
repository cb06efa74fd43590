// Command gendocs generates the manual pages and shell completions that packages install under /usr/share. It is a
// separate program so that pawl does not link the generator.
package main

import (
	"log"
	"os"
	"path/filepath"

	"github.com/spf13/cobra/doc"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/cli"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: gendocs VERSION DIRECTORY")
	}
	if err := write(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func write(version, dir string) error {
	root := cli.Root()
	for _, f := range []struct {
		name string
		make func(path string) error
	}{
		{"bash-completion/completions/pawl", func(p string) error { return root.GenBashCompletionFileV2(p, true) }},
		{"zsh/vendor-completions/_pawl", root.GenZshCompletionFile},
		{"fish/vendor_completions.d/pawl.fish", func(p string) error { return root.GenFishCompletionFile(p, true) }},
		{"man/man1/pawl.1", func(p string) error { return manual(version, filepath.Dir(p)) }},
	} {
		path := filepath.Join(dir, f.name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := f.make(path); err != nil {
			return err
		}
	}
	return nil
}

// manual writes a page for each command.
func manual(version, dir string) error {
	return doc.GenManTree(cli.Manual(), &doc.GenManHeader{Title: "PAWL", Section: "1", Source: "pawl " + version,
		Manual: "User Commands"}, dir)
}
