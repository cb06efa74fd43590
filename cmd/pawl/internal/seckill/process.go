package seckill

import (
	"fmt"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/loadworker"
)

// slots is how many requests the balancer lets wait at one server.
const slots = 256

// request is what a server is told: serve the buyer of a slot or, if there is none, go on after a pause.
type request struct {
	Slot  int
	Buyer uint32
}

// reply is what a server says: the answer to the buyer of a slot or, with Left, that a holder is between its read and
// its write, has read that so many items are left, and waits to be paused.
type reply struct {
	Slot   int    `json:",omitempty"`
	Answer answer `json:",omitempty"`
	Err    string `json:",omitempty"` // why the shop failed
	Left   int    `json:",omitempty"`
}

// answer is the outcome of one attempt to buy.
type answer int

const (
	bought answer = iota + 1
	already
	soldOut
	busy   // in use: try again
	failed // the shop failed: try again
)

// process is one server as the crowd sees it.
type process struct {
	*loadworker.Process
	number  int
	replies [slots]chan reply
	ended   chan struct{} // closed when the server has ended, because of err
	err     error

	// under crowd.mu
	inside int // buyers who wait for an answer
	sold   int
	paused bool
}

// start runs a server. command is this program and the arguments that make it a server.
func start(command []string, cfg config) (*process, error) {
	w, err := loadworker.Start(command)
	if err != nil {
		return nil, err
	}
	p := &process{Process: w, number: cfg.Server, ended: make(chan struct{})}
	for i := range p.replies {
		p.replies[i] = make(chan reply, 1)
	}
	p.Send(cfg) // if it has ended, ready says why
	return p, nil
}

// ready waits until the server can serve.
func (p *process) ready() error {
	var r reply
	if err := p.Receive(&r); err != nil {
		return fmt.Errorf("server %d: %w", p.number, err)
	}
	return nil
}

// listen gives each slot its reply, until the server ends. It calls pause for a holder who waits to be paused.
func (p *process) listen(pause func(left int)) {
	defer close(p.ended)
	for {
		var r reply
		if err := p.Receive(&r); err != nil {
			p.err = fmt.Errorf("server %d: %w", p.number, err)
			return
		}
		if r.Left > 0 {
			go pause(r.Left)
		} else {
			p.replies[r.Slot] <- r
		}
	}
}

// serve has the server serve a buyer, and waits for the answer.
func (p *process) serve(slot int, buyer uint32) (reply, error) {
	p.Send(request{slot, buyer}) // if it has ended, so does listen
	select {
	case r := <-p.replies[slot]:
		return r, nil
	case <-p.ended:
		return reply{}, p.err
	}
}
