package redlock

import "time"

// workerIdleTimeout is how long a worker waits for another request.
const workerIdleTimeout = 100 * time.Millisecond

// run runs a request in another goroutine. That goroutine is reused as a shortcut, since a new one has to grow
// its stack for the member's driver.
func (d *Driver) run(request func()) {
	if d.noWorkers {
		d.tasks.Go(request)
		return
	}
	select {
	case d.idle <- request:
	default:
		d.tasks.Go(func() { d.work(request) })
	}
}

// work runs a request, and then further ones until none has come for workerIdleTimeout or Close has begun.
func (d *Driver) work(request func()) {
	timer := time.NewTimer(workerIdleTimeout)
	defer timer.Stop()
	for {
		request()
		timer.Reset(workerIdleTimeout)
		select {
		case request = <-d.idle:
		case <-timer.C:
			return
		case <-d.life.Done():
			return
		}
	}
}
