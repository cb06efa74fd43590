package kubeconfig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/pawl-lock/pawl/driver"
)

// plugin is a program that prints credentials, as those of EKS, GKE and AKS do.
type plugin struct {
	APIVersion         string `yaml:"apiVersion"`
	Command            string
	Args               []string
	Env                []struct{ Name, Value string }
	InstallHint        string `yaml:"installHint"`
	InteractiveMode    string `yaml:"interactiveMode"`
	ProvideClusterInfo bool   `yaml:"provideClusterInfo"`
}

// terminalReserved says that this process reads the terminal itself.
var terminalReserved atomic.Bool

// ReserveTerminal keeps standard input from all later runs of credential plugins.
func ReserveTerminal() { terminalReserved.Store(true) }

// fetcher returns a function that runs the plugin. As in kubectl, the plugin may read standard input if that is a
// terminal, but only on its first run: later the terminal belongs to the command of pawl run.
func (p *plugin) fetcher(c *Context, ca []byte) fetchFunc {
	first := true
	return func(ctx context.Context) (*credentials, error) {
		if refreshForbidden.Load() {
			return nil, errRefreshForbidden
		}
		if terminalReserved.Load() {
			first = false
		}
		var terminal *os.File
		if first && p.InteractiveMode != "Never" && term.IsTerminal(int(os.Stdin.Fd())) {
			terminal = os.Stdin
		}
		if first && p.InteractiveMode == "Always" && terminal == nil {
			return nil, invalid("the credential plugin %s needs a terminal, and standard input is none: "+
				"log in with kubectl, and set interactiveMode to IfAvailable", p.Command)
		}
		first = false
		return p.run(ctx, c, ca, terminal)
	}
}

// run runs the plugin. If terminal is nil, it gets no standard input.
func (p *plugin) run(ctx context.Context, c *Context, ca []byte, terminal *os.File) (*credentials, error) {
	cmd := exec.CommandContext(ctx, p.Command, p.Args...)
	cmd.Env = os.Environ()
	for _, v := range p.Env {
		cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
	}
	info, err := p.execInfo(c, ca, terminal)
	if err != nil {
		return nil, invalid("the cluster's extension for the credential plugin is not JSON")
	}
	cmd.Env = append(cmd.Env, "KUBERNETES_EXEC_INFO="+string(info))
	restore := func() {}
	if terminal != nil {
		cmd.Stdin = terminal
		restore = saveState(terminal)
	}
	cmd.Stderr, cmd.WaitDelay = os.Stderr, time.Second
	out, err := cmd.Output()
	switch {
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, os.ErrNotExist):
		return nil, invalid("the credential plugin %s is not installed. %s", p.Command,
			strings.Join(strings.Fields(p.InstallHint), " "))
	case errors.Is(err, syscall.ECHILD): // pawl run has reaped it first.
	case errors.Is(err, exec.ErrWaitDelay): // It has succeeded, and a process that it started still has its output open.
	case err != nil:
		restore() // A plugin that is killed at its prompt leaves echo off.
		return nil, fmt.Errorf("kubeconfig: %w: the credential plugin %s failed (%v): log in again", driver.ErrDenied,
			p.Command, err)
	}
	var response struct {
		Status struct {
			Token, ClientCertificateData, ClientKeyData string
			ExpirationTimestamp                         time.Time
		}
	}
	s := &response.Status
	if json.Unmarshal(out, &response) != nil || s.Token+s.ClientCertificateData == "" {
		return nil, invalid("the credential plugin %s printed no ExecCredential: check it with kubectl", p.Command)
	}
	return &credentials{token: s.Token, cert: s.ClientCertificateData, key: s.ClientKeyData,
		expires: s.ExpirationTimestamp}, nil
}

// saveState returns a function that gives the terminal its present settings again. It writes them only if they have
// changed, since that stops a process in the background.
func saveState(terminal *os.File) (restore func()) {
	fd := int(terminal.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return func() {}
	}
	return func() {
		now, err := term.GetState(fd)
		if err == nil && *now != *before {
			term.Restore(fd, before)
		}
	}
}

// execInfo returns the plugin's input.
func (p *plugin) execInfo(c *Context, ca []byte, terminal *os.File) ([]byte, error) {
	type object = map[string]any
	spec := object{"interactive": terminal != nil}
	if p.ProvideClusterInfo {
		cluster := object{"server": c.Server, "certificate-authority-data": ca, "tls-server-name": c.cluster.ServerName,
			"insecure-skip-tls-verify": c.cluster.Insecure, "proxy-url": c.cluster.Proxy}
		for _, e := range c.cluster.Extensions {
			if e.Name == "client.authentication.k8s.io/exec" {
				cluster["config"] = e.Extension
			}
		}
		spec["cluster"] = cluster
	}
	return json.Marshal(object{"apiVersion": p.APIVersion, "kind": "ExecCredential", "spec": spec})
}
