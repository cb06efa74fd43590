package testkit

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// JavaPeer is the compiled Peer.java of an interoperation test.
type JavaPeer struct{ dir, classpath string }

// BuildJavaPeer compiles Peer.java and the classes that it uses in the current directory, against the dependencies of the
// pom.xml there. Maven downloads those into the user's repository. Call Remove when the tests have ended.
func BuildJavaPeer() (*JavaPeer, error) {
	dir, err := os.MkdirTemp("", "javapeer")
	if err != nil {
		return nil, err
	}
	p := &JavaPeer{dir: dir}
	if err := p.build(); err != nil {
		p.Remove()
		return nil, err
	}
	return p, nil
}

func (p *JavaPeer) build() error {
	run := func(name string, args ...string) error {
		cmd := exec.Command(name, args...)
		// Maven starts faster with these options. Without JAVA_HOME it uses the JDK in the PATH, as the peer does.
		cmd.Env = append(os.Environ(), "MAVEN_OPTS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC", "JAVA_HOME=")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w (the groups of make install Maven and a JDK, and put them in the PATH)\n%s", name, err, out)
		}
		return nil
	}
	list := filepath.Join(p.dir, "jars")
	if err := run("mvn", "-q", "-B", "enforcer:enforce", "dependency:build-classpath", "-Dmdep.outputFile="+list); err != nil {
		return err
	}
	jars, err := os.ReadFile(list)
	if err != nil {
		return err
	}
	p.classpath = p.dir + string(os.PathListSeparator) + string(jars)
	return run("javac", "--release", "25", "-cp", p.classpath, "-sourcepath", ".", "-d", p.dir, "Peer.java")
}

// Command returns the command that runs the peer with args, in a small JVM.
func (p *JavaPeer) Command(args ...string) *exec.Cmd {
	jvm := []string{"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", p.classpath, "Peer"}
	return exec.Command("java", append(jvm, args...)...)
}

// Remove deletes the compiled classes.
func (p *JavaPeer) Remove() { os.RemoveAll(p.dir) }
