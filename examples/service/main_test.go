//go:build linux || darwin || freebsd

package main

import (
	"bufio"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

const replicaVariable = "SERVICE_TEST_REPLICA"

// TestMain lets the test binary be the program.
func TestMain(m *testing.M) {
	if os.Getenv(replicaVariable) != "" {
		main()
		return
	}
	m.Run()
}

type replica struct {
	cmd  *exec.Cmd
	log  *bufio.Scanner
	addr string
}

// start runs the program on a free port, with its locks below home.
func start(t *testing.T, home string) *replica {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-addr", "127.0.0.1:0")
	cmd.Env = append(os.Environ(), replicaVariable+"=1", "HOME="+home, "XDG_STATE_HOME=")
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })

	r := &replica{cmd: cmd, log: bufio.NewScanner(stderr)}
	r.addr = r.await(t, "listening on ")
	return r
}

// await reads the log up to a line that has text, and returns the rest of that line.
func (r *replica) await(t *testing.T, text string) string {
	t.Helper()
	for r.log.Scan() {
		t.Log(r.log.Text())
		if _, rest, ok := strings.Cut(r.log.Text(), text); ok {
			return rest
		}
	}
	t.Fatalf("the replica has ended without logging %q", text)
	return ""
}

// post requests a report in the background. The channel gets the response, or the error.
func (r *replica) post() <-chan string {
	response := make(chan string, 1)
	go func() {
		res, err := http.Post("http://"+r.addr+"/reports/sales", "", nil)
		if err != nil {
			response <- err.Error()
			return
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		response <- string(body)
	}()
	return response
}

// The page's two requests take turns, and print what the page shows.
func TestRequestsOfThePage(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/guides/getting-started.md")
	if err != nil {
		t.Fatal(err)
	}
	shown := regexp.MustCompile("(?s)```sh\n(curl .*?)```.*?```text\n(.*?)```").FindStringSubmatch(string(page))
	if shown == nil {
		t.Fatal("the page has no requests with their output")
	}
	home := t.TempDir()
	addresses := strings.NewReplacer("localhost:8081", start(t, home).addr, "localhost:8082", start(t, home).addr)

	cmd := exec.CommandContext(t.Context(), "sh", "-ec", addresses.Replace(shown[1]))
	cmd.Env = append(os.Environ(), "no_proxy=*")
	begin := time.Now()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}

	if took := time.Since(begin); took < 6*time.Second {
		t.Errorf("two reports of 3 s took %v, so they have overlapped", took)
	}
	digits := regexp.MustCompile(`\d`)
	if digits.ReplaceAllString(string(out), "0") != digits.ReplaceAllString(shown[2], "0") {
		t.Errorf("the requests printed\n%sbut the page shows\n%s", out, shown[2])
	}
}

func TestShutdownFinishesTheRequest(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	response := r.post()
	r.await(t, "building")

	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if got := <-response; !strings.HasPrefix(got, "built") {
		t.Errorf("the response is %q, want the report", got)
	}
	if err := r.cmd.Wait(); err != nil {
		t.Errorf("the replica has ended with %v, want success", err)
	}
}

// The handler waits for 10 s, which is less than the TTL.
func TestOtherReplicaContinuesAfterACrash(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	holder, other := start(t, home), start(t, home)
	holder.post()
	holder.await(t, "building")
	response := other.post()

	if err := holder.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	if got := <-response; !strings.HasPrefix(got, "built") {
		t.Errorf("the response is %q, want the report", got)
	}
}
