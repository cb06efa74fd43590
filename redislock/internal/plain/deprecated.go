package plain

// Mode reports the features of Redis that a driver does without. Its public aliases are deprecated.
type Mode struct {
	NoMessages error // why waiters poll instead of being notified; nil if they are notified
	NoScripts  error // always nil: the drivers need scripts
}

// Mode returns what the driver has found out so far.
//
// Deprecated: Use Deaf.
func (d *Driver) Mode() Mode { return Mode{NoMessages: d.Deaf()} }
