//go:build linux

package main

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

var measured = flag.String("pawl", "", "the program that BenchmarkRun and the tests of initializers measure")

// BenchmarkRun is pawl run under the locks of this machine, beside flock(1) and beside the start of a program as large
// as pawl that does nothing. They take turns, so that a busy minute is one for all:
//
//	go test -run '^$' -bench Run -benchtime 1x ./cmd/pawl
func BenchmarkRun(b *testing.B) {
	pawl := *measured
	if pawl == "" {
		pawl = filepath.Join(b.TempDir(), "pawl")
		build := exec.Command("go", "build", "-tags", "grpcnotrace", "-o", pawl, ".")
		build.Env = append(os.Environ(), "CGO_ENABLED=0") // as releases are: each process starts earlier
		if out, err := build.CombinedOutput(); err != nil {
			b.Fatalf("%v\n%s", err, out)
		}
	}
	b.Setenv("XDG_STATE_HOME", b.TempDir())
	rivals := []rival{
		{"pawl", []string{pawl, "run", "x", "--", "true"}},
		{"flock", []string{"flock", filepath.Join(b.TempDir(), "x"), "true"}},
		{"version", []string{pawl, "version"}},
	}
	b.Run("alone", func(b *testing.B) { compare(b, rivals, 1, 100) })
	for _, c := range []struct{ of, times int }{{50, 5}, {200, 3}, {500, 1}, {1000, 1}} {
		b.Run(fmt.Sprint("crowd-of-", c.of), func(b *testing.B) { compare(b, rivals, c.of, c.times) })
	}
	b.Run("killed", func(b *testing.B) { benchmarkKilled(b, pawl) })
	b.Run("waiting", func(b *testing.B) { benchmarkWaiting(b, pawl) })
}

type rival struct {
	name string
	argv []string
}

// compare starts n of each rival at once, several times, and reports the medians of how long it took until all had
// ended.
func compare(b *testing.B, rivals []rival, n, times int) {
	took := make([][]time.Duration, len(rivals))
	for range times * b.N {
		for i, r := range rivals {
			began := time.Now()
			for _, c := range crowd(b, n, r.argv) {
				if err := c.Wait(); err != nil {
					b.Errorf("%s: %v", r.name, err)
				}
			}
			took[i] = append(took[i], time.Since(began))
		}
	}
	for i, r := range rivals {
		slices.Sort(took[i])
		b.ReportMetric(float64(took[i][len(took[i])/2].Microseconds())/1000, r.name+"-ms")
	}
	b.ReportMetric(0, "ns/op")
}

func crowd(b *testing.B, n int, argv []string) []*exec.Cmd {
	cs := make([]*exec.Cmd, n)
	for i := range cs {
		cs[i] = exec.Command(argv[0], argv[1:]...)
		if err := cs[i].Start(); err != nil {
			b.Fatal(err)
		}
	}
	return cs
}

// benchmarkKilled is from the kill -9 of a pawl to the start of the next command.
func benchmarkKilled(b *testing.B, pawl string) {
	var took []time.Duration
	for range 20 * b.N {
		holder := exec.Command(pawl, "run", "x", "--", "sh", "-c", "echo; exec sleep 1000")
		out, err := holder.StdoutPipe()
		if err == nil {
			err = holder.Start()
		}
		if err == nil {
			_, err = out.Read(make([]byte, 1)) // it runs
		}
		if err != nil {
			b.Fatal(err)
		}
		next := exec.Command(pawl, "run", "--quiet", "x", "--", "date", "+%s%N")
		var began bytes.Buffer
		next.Stdout = &began
		if err := next.Start(); err != nil {
			b.Fatal(err)
		}
		time.Sleep(200 * time.Millisecond) // it waits
		killed := time.Now()
		holder.Process.Kill()
		holder.Wait()
		if err := next.Wait(); err != nil {
			b.Fatal(err)
		}
		at, err := strconv.ParseInt(strings.TrimSpace(began.String()), 10, 64)
		if err != nil {
			b.Fatal(err)
		}
		took = append(took, time.Unix(0, at).Sub(killed))
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Microseconds())/1000, "median-ms")
	b.ReportMetric(float64(took[len(took)-1].Microseconds())/1000, "longest-ms")
	b.ReportMetric(0, "ns/op")
}

// benchmarkWaiting is the CPU time of 200 that wait for five seconds.
func benchmarkWaiting(b *testing.B, pawl string) {
	holder := crowd(b, 1, []string{pawl, "run", "x", "--", "sleep", "1000"})[0]
	defer holder.Wait()
	defer holder.Process.Kill()
	time.Sleep(time.Second)
	waiters := crowd(b, 200, []string{pawl, "run", "--quiet", "x", "--", "true"})
	cpu := func() (ticks float64) {
		for _, c := range waiters {
			stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.Process.Pid))
			if err != nil {
				b.Fatal(err)
			}
			f := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
			for _, f := range f[11:13] { // utime and stime
				n, _ := strconv.ParseFloat(f, 64)
				ticks += n
			}
		}
		return ticks / 100
	}
	time.Sleep(5 * time.Second) // all are in the queue
	before := cpu()
	time.Sleep(5 * time.Second)
	b.ReportMetric(cpu()-before, "cpu-s")
	b.ReportMetric(0, "ns/op")
	holder.Process.Kill()
	for _, c := range waiters {
		if err := c.Wait(); err != nil {
			b.Errorf("a waiter: %v", err)
		}
	}
}
