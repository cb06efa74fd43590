package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// takeoverDir is the directory of BenchmarkTakeover, relative to the repository. That benchmark is outside the
// workspace, so that this module does not depend on client-go.
const takeoverDir = "test/libraries/kubelock/clientgo"

// measureTakeover runs BenchmarkTakeover and returns its metrics by unit.
func measureTakeover(ctx context.Context) (map[string]float64, error) {
	root, err := exec.CommandContext(ctx, "go", "env", "GOWORK").Output()
	if err != nil {
		return nil, fmt.Errorf("finding the workspace: %w", err)
	}
	cmd := exec.CommandContext(ctx, "go", "test", "-run=-", "-bench=Takeover", "-benchtime=1x")
	cmd.Dir = filepath.Join(filepath.Dir(strings.TrimSpace(string(root))), takeoverDir)
	cmd.Env = append(os.Environ(), "GOWORK=off")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("BenchmarkTakeover: %w\n%s", err, out)
	}
	metrics := map[string]float64{}
	words := strings.Fields(string(out))
	for i := 1; i < len(words); i++ {
		if x, err := strconv.ParseFloat(words[i-1], 64); err == nil {
			metrics[words[i]] = x
		}
	}
	return metrics, nil
}

func (r *report) takeoverTable() string {
	columns := []struct {
		unit, format string
		scale        float64
	}{{"terminated-ms", "%.0f ms", 1}, {"killed-ms", "%.1f s", 0.001}, {"idle-requests/min", "%.0f", 1}}
	t := newTable("backend", "client", "after SIGTERM", "after SIGKILL", "idle requests a minute")
	t.addGroup("Kubernetes", []string{"pawl", "client-go"}, func(client string, i int) figure {
		x, ok := r.takeover[client+"-"+columns[i].unit]
		if !ok {
			return noFigure
		}
		return figure{fmt.Sprintf(columns[i].format, x*columns[i].scale), -x, true}
	})
	return t.String()
}
