package sim

import (
	"context"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

// retransmission is how long TCP takes to send a lost segment again.
const retransmission = 200 * time.Millisecond

// stream is a connection on which a server sends notifications. Like TCP, it delivers them in order or breaks.
type stream struct {
	link   *link
	ctx    context.Context // ends when it is closed or broken
	close  context.CancelFunc
	hangUp func() // lets the server see that the connection has ended

	queue []notification // guarded by the mutex of the world
	wake  chan struct{}
}

type notification struct {
	sent    time.Time
	deliver func()
}

// openStream returns a stream that lasts until ctx ends. The caller must call its method run.
func (l *link) openStream(ctx context.Context, hangUp func()) *stream {
	s := &stream{link: l, hangUp: hangUp, wake: make(chan struct{}, 1)}
	s.ctx, s.close = context.WithCancel(ctx)
	l.world.update(func() { l.streams = append(l.streams, s) })
	return s
}

// push queues a notification, which the client receives by deliver. It does not block.
func (s *stream) push(deliver func()) {
	s.link.world.update(func() { s.queue = append(s.queue, notification{time.Now(), deliver}) })
	task.Wake(s.wake)
}

// run delivers notifications until the stream is closed or breaks.
func (s *stream) run() {
	for s.ctx.Err() == nil {
		var batch []notification
		s.link.world.update(func() {
			batch = s.queue
			s.queue = nil
		})
		for _, n := range batch {
			s.transmit(n)
		}
		select {
		case <-s.wake:
		case <-s.ctx.Done():
		}
	}
	l := s.link
	if !l.process.Crashed() { // otherwise the fault decides whether the server notices
		s.hangUp()
		l.world.update(func() { l.streams = slices.DeleteFunc(l.streams, func(o *stream) bool { return o == s }) })
	}
}

func (s *stream) transmit(n notification) {
	for s.ctx.Err() == nil {
		f := s.link.drawFate()
		end := s.link.disturb(f)
		switch {
		case !f.lost():
			if task.Sleep(s.ctx, time.Until(n.sent.Add(f.back))) {
				n.deliver()
			}
			end()
			return
		case f.refused || f.reset:
			s.close()
		default:
			task.Sleep(s.ctx, retransmission)
		}
		end()
	}
}
