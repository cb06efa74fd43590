// Package relay adds latency to TCP connections on loopback, in a process of its own.
//
// A relay in the process of the measured client shares its scheduler and its garbage collector, and so slows some
// clients more than others. This one only delays. To inject faults, use testkit.Proxy.
package relay

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

// A Relay is a running process that listens in front of one server. It is not safe for concurrent use.
type Relay struct {
	Addr string // for clients

	cmd       *exec.Cmd
	commands  io.WriteCloser
	responses *bufio.Reader
}

// Start runs this program again as a relay to target, which delays each direction by delay. The program must call
// [ServeIfChild] first. The caller must close the result.
func Start(target string, delay time.Duration) (*Relay, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, childFlag, target)
	cmd.Stderr = os.Stderr
	commands, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	responses, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("starting a relay: %w", err)
	}

	r := &Relay{cmd: cmd, commands: commands, responses: bufio.NewReader(responses)}
	if r.Addr, err = r.send(delay, delay); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// SetDelay sets the latency that is added to requests and to responses, also on the existing connections.
func (r *Relay) SetDelay(request, response time.Duration) error {
	_, err := r.send(request, response)
	return err
}

// send writes a line with the delays. The process applies them, and responds with its address.
func (r *Relay) send(request, response time.Duration) (addr string, err error) {
	_, err = fmt.Fprintf(r.commands, "%d %d\n", request, response)
	if err == nil {
		_, err = fmt.Fscanln(r.responses, &addr)
	}
	if err != nil {
		return "", fmt.Errorf("the relay has exited: %w", err)
	}
	return addr, nil
}

// Close ends the process and its connections, and waits for that.
func (r *Relay) Close() {
	r.commands.Close()
	r.cmd.Wait()
}
