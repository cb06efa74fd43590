package redlock

// WithoutWorkers gives each request of d a new goroutine. It must precede the first call.
func (d *Driver) WithoutWorkers() *Driver {
	d.noWorkers = true
	return d
}
