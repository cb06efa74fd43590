package redlock

// WithoutWorkers gives each request of d a new goroutine. It must precede the first call.
func (d *Driver) WithoutWorkers() *Driver {
	d.run = d.tasks.Go
	return d
}
