// Package redisson_test tests redislock beside what Java runs: Redisson itself, and Spring Integration's lock registry,
// which Maven brings. Processes of both sides do what the tests tell them, so that a test is written once and run in
// both directions, and either side can be killed.
package redisson_test

import (
	"embed"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

//go:embed Peer.java pom.xml
var sources embed.FS

var classpath string // of the compiled Peer.java

func TestMain(m *testing.M) {
	if os.Getenv(peerEnv) != "" {
		bePeer(os.Args[1:])
		return
	}
	flag.Set("test.parallel", "16") // they wait more than they work
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "redisson")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		if err := build(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return m.Run()
	}())
}

// build compiles Peer.java in dir. The jars stay in the user's Maven repository.
func build(dir string) error {
	run := func(name string, args ...string) error {
		cmd := exec.Command(name, args...)
		cmd.Dir = dir
		// half the work for a short run
		cmd.Env = append(os.Environ(), "MAVEN_OPTS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w (make deps installs Maven and a JDK)\n%s", name, err, out)
		}
		return nil
	}
	if err := os.CopyFS(dir, sources); err != nil {
		return err
	}
	if err := run("mvn", "-q", "-B", "dependency:build-classpath", "-Dmdep.outputFile=jars"); err != nil {
		return err
	}
	jars, err := os.ReadFile(filepath.Join(dir, "jars"))
	if err != nil {
		return err
	}
	classpath = dir + ":" + string(jars)
	return run("javac", "-cp", classpath, "Peer.java")
}
