//go:build linux

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// scheduledJob installs what the examples of a page need, in a directory. It returns the page's examples
// in the given language, with only the server's address and the installation directories replaced.
func scheduledJob(t *testing.T, name, language string) (*sandbox, []string) {
	t.Helper()
	const password = "p@ss%40"
	server := redistest.Start(t, "--requirepass", password)
	s := &sandbox{t: t, dir: t.TempDir()}
	s.script("password", password+"\n")
	// The wrapper records how each pawl ended. The job runs until both have started.
	pawl, err := exec.LookPath("pawl")
	if err != nil {
		t.Fatal(err)
	}
	for program, text := range map[string]string{
		"pawl": `cd ` + s.dir + `; echo >>calls; ` + pawl + ` "$@" >>output 2>&1; echo $? >>codes`,
		"backup": `echo >>runs; i=0
			while test $(wc -l <calls) -lt 2 && test $((i+=1)) -lt 1200; do sleep 0.05; done`,
	} {
		if err := os.WriteFile(s.path(program), []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	page, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	local := strings.NewReplacer("locks.example.com", server.Addr, "/usr/local/bin", s.dir, "/etc/pawl", s.dir)
	var examples []string
	for _, m := range regexp.MustCompile("(?sm)^```"+language+"\n(.*?)^```$").FindAllStringSubmatch(string(page), -1) {
		examples = append(examples, local.Replace(m[1]))
	}
	if len(examples) == 0 {
		t.Fatalf("%s has no %s example", name, language)
	}
	return s, examples
}

// wantOneRun checks that of two overlapping runs, one ran the job and both ended silently with 0.
func (s *sandbox) wantOneRun() {
	s.t.Helper()
	read := func(name string) string { b, _ := os.ReadFile(s.path(name)); return string(b) }
	testkit.Eventually(s.t, "both runs end", func() bool { return strings.Count(read("codes"), "\n") == 2 })
	if n := len(read("runs")); n > 1 {
		s.t.Errorf("VIOLATION: the job ran %d times", n)
	}
	if read("runs") == "" || read("codes") != "0\n0\n" || read("output") != "" {
		s.t.Errorf("%d runs, exit codes %q, output %q", len(read("runs")), read("codes"), read("output"))
	}
}

// background starts a command, and kills it at the end of the test.
func (s *sandbox) background(name string, args ...string) {
	s.t.Helper()
	log := filepath.Join(s.t.TempDir(), "log")
	p, err := testkit.Start(exec.Command(name, args...), log)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		p.Kill()
		if text, _ := os.ReadFile(log); s.t.Failed() {
			s.t.Logf("%s: %s", name, text)
		}
	})
}

// Two cron daemons stand for two machines. Each has a mount namespace in which the example is the only job, and a clock
// that starts shortly before the job is due.
func TestCrontabExample(t *testing.T) {
	t.Parallel()
	s, examples := scheduledJob(t, "docs/guides/command.md", "crontab")
	if err := os.Mkdir(s.path("cron.d"), 0o755); err != nil {
		t.Fatal(err)
	}
	s.script("cron.d/backup", examples[0])
	s.script("crontab", "")
	for range 2 {
		if os.Geteuid() != 0 { // cron needs root: run the line as cron would
			variable, line, _ := strings.Cut(examples[0], "\n")
			_, command, _ := strings.Cut(line, " root ")
			s.background("env", "-i", "PATH=/usr/bin:/bin", variable, "/bin/sh", "-c", command)
			continue
		}
		s.background("unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", `
			mount --bind $0/cron.d /etc/cron.d
			mount --bind $0/crontab /etc/crontab
			for dir in /run /var/spool/cron /dev/shm; do mount -t tmpfs none $dir; done
			exec faketime -f '@2030-01-01 02:59:30 x10' /usr/sbin/cron -f`, s.dir)
	}
	s.wantOneRun()
}

func TestSystemdExample(t *testing.T) {
	t.Parallel()
	s, units := scheduledJob(t, "docs/reference/command.md", "ini")
	args := []string{"verify", "--man=no", "--recursive-errors=no"}
	for _, unit := range units {
		path, _, _ := strings.Cut(unit, "\n")
		s.script(filepath.Base(path), unit)
		args = append(args, s.path(filepath.Base(path)))
	}
	if out, err := exec.Command("systemd-analyze", args...).CombinedOutput(); err != nil ||
		strings.Contains(string(out), "backup.") {
		t.Errorf("systemd-analyze verify: %v: %s", err, out)
	}
	// %d is the directory in which systemd places the file of LoadCredential.
	line := regexp.MustCompile(`(?m)^ExecStart=(.*)$`).FindStringSubmatch(units[0])[1]
	for range 2 {
		s.background("sh", "-c", strings.ReplaceAll(line, "%d", s.dir)) // systemd reads these quotes as a shell does
	}
	s.wantOneRun()
}

func TestCronJobExample(t *testing.T) {
	t.Parallel()
	s, manifests := scheduledJob(t, "docs/reference/command.md", "yaml")
	var cronJob struct {
		Spec struct {
			Schedule    string
			TimeZone    string `yaml:"timeZone"`
			JobTemplate struct {
				Spec struct {
					Template struct {
						Spec struct{ Containers []struct{ Command []string } }
					}
				}
			} `yaml:"jobTemplate"`
		}
	}
	if err := yaml.Unmarshal([]byte(manifests[0]), &cronJob); err != nil {
		t.Fatal(err)
	}
	spec := cronJob.Spec
	command := spec.JobTemplate.Spec.Template.Spec.Containers[0].Command
	if want := "CRON_TZ=" + spec.TimeZone + " " + spec.Schedule; !slices.Contains(command, want) {
		t.Errorf("%q lacks the CronJob's schedule, %q", command, want)
	}
	for _, zone := range []string{"UTC", "Asia/Tokyo"} {
		s.background("env", append([]string{"TZ=" + zone, "PAWL_PASSWORD_FILE=" + s.path("password")}, command...)...)
	}
	s.wantOneRun()
}
