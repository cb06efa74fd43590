//go:build linux

// Package conda tests the command line on the servers of "make test-cmd".
package conda

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/cli"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/s3lock/s3test"
)

// TestMain lets the test binary be the program "pawl".
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "pawl" { // The program inherits the environment, with the changes of a step.
		testkit.IsolateFromClouds()
	}
	testscript.Main(m, map[string]func(){"pawl": func() { os.Exit(cli.Main(os.Args[1:])) }})
}

// A step is a shell command, with its exit code and a part of its output.
type step struct {
	command string
	code    int
	output  string
}

// isViolation reports whether another exit code shows that a held lock was acquired, or that a check of the locks failed.
func (s step) isViolation(code int) bool {
	if strings.Contains(s.command, "--exercise") {
		return s.code == 0 && code == 2
	}
	return s.code == 1 && code == 0 && strings.Contains(s.command, " -n ")
}

// everywhere are the steps for every backend.
var everywhere = []step{
	{"pawl run deploy -- pawl ls", 0, "deploy"},
	{`pawl run deploy -- env -i "PATH=$PATH" pawl run --backend "$PAWL_BACKEND" -n deploy -- true`, 1, ""},
	{"pawl run -n deploy -- echo free", 0, "free"},
	{`T=$(pawl acquire --ttl 1h steps) && ! pawl run -n steps -- true && pawl release $T && pawl release $T`, 75, "already ended"},
	{"pawl doctor", 0, "round trip"},
	{"pawl bench --case uncontended-1 --rounds 1", 0, "a record for each name stays"},
}

// refused returns the steps for a backend that refuses every lock: pawl run exits with code, and doctor names the cause.
func refused(code int, cause string) []step {
	return []step{{"pawl run a true", code, cause}, {"pawl doctor", 2, cause}, {"pawl doctor --exercise --strict", 2, cause}}
}

func run(t *testing.T, url, secret string, steps ...step) {
	t.Helper()
	for _, s := range steps {
		cmd := exec.Command("sh", "-c", s.command)
		cmd.Env = append(os.Environ(), "PAWL_BACKEND="+url, "HOME="+t.TempDir())
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != s.code || !strings.Contains(string(out), s.output) ||
			strings.Contains(string(out), secret) {
			t.Errorf("%s%s: exit code %d and %q, want %d and %q, without the secret",
				testkit.ViolationIf(s.isViolation(code)), s.command, code, out, s.code, s.output)
		}
	}
}

// startExercise runs pawl doctor --exercise beside the other steps. On a busy machine it may skip checks, but none fails.
func startExercise(t *testing.T, url, secret string) (wait func()) {
	var wg sync.WaitGroup
	wg.Go(func() { run(t, url, secret, step{"pawl doctor --exercise", 0, "ok       contention"}) })
	t.Cleanup(wg.Wait)
	return wg.Wait
}

// What --status-fd reports for a nested run.
const joins, acquires = `"acquired":true,"joined":true`, `"acquired":true,"lost"`

// nested returns a step with a nested run that follows the shell command change.
func nested(change, status string) step {
	return step{"pawl run nested sh -c '" + change + " && pawl run -n --status-fd 1 nested true'", 0, status}
}

// write returns the path of a new file.
func write(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestS3(t *testing.T) {
	t.Parallel()
	s := s3test.Start(t, s3test.Options{Users: map[string]string{"reader": `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Action": ["s3:GetObject", "s3:ListBucket"], "Resource": ["arn:aws:s3:::*"]}]}`}})
	url := s.URL("locks")
	startExercise(t, url, s3test.Secret)
	run(t, url, s3test.Secret, everywhere...)
	run(t, strings.Replace(url, "admin:", "nobody:", 1), s3test.Secret, refused(77, "access key ID")...)
	run(t, strings.Replace(url, "admin:", "reader:", 1), s3test.Secret, refused(77, "s3:PutObject")...)
	run(t, strings.Replace(url, "@deploy", "@missing", 1), s3test.Secret, refused(64, "create it")...)
	checkProfiles(t, s, s3test.Start(t, s3test.Options{}))
}

// checkProfiles checks that a nested run joins a lock only on the same server, and that a credential process does not
// read the command's input.
func checkProfiles(t *testing.T, staging, production *s3test.Server) {
	process := write(t, `cat >/dev/null; echo '{"Version": 1, "AccessKeyId": "`+s3test.Admin+`", "SecretAccessKey": "`+
		s3test.Secret+`"}'`)
	var config string
	for name, s := range map[string]*s3test.Server{"staging": staging, "colleague": staging, "production": production} {
		config += "[profile " + name + "]\nendpoint_url = http://" + s.Addr + "\ncredential_process = sh " + process + "\n"
	}
	// Every profile has an endpoint on the loopback, and AWS_EC2_METADATA_DISABLED stays set.
	setup := "unset AWS_ENDPOINT_URL AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY; export AWS_PROFILE=staging AWS_CONFIG_FILE=" +
		write(t, config) + "; "
	for _, s := range []step{
		{"pawl doctor", 0, "server: http://" + staging.Addr + ", with the AWS profile staging"},
		nested("export AWS_PROFILE=colleague", joins),
		nested("export AWS_PROFILE=production", acquires),
		{"echo the dump | pawl run restore cat", 0, "the dump"},
	} {
		s.command = setup + s.command
		run(t, "s3://"+s3test.Bucket+"/locks", s3test.Secret, s)
	}
}
