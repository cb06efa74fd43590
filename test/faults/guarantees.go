package main

// A guarantee is a cell of the table of guarantees.
type guarantee string

const (
	K    guarantee = "K" // the lock alone keeps exclusion
	D    guarantee = "D" // exclusion is kept because the holder stops at its deadline
	A    guarantee = "A" // only availability suffers
	F    guarantee = "F" // there may be two holders; the fencing token protects the resource
	V    guarantee = "V" // there may be two holders, and tokens may repeat or decrease
	none guarantee = "–" // the fault does not apply, or is not tested
)

// admits reports whether a finding of that severity is allowed.
func (g guarantee) admits(s severity) bool {
	switch g {
	case A:
		return s == unavailable
	case F:
		return s == lockBroken
	case V:
		return s == lockBroken || s == tokenBroken
	}
	return false
}

// weak reports whether there may be two holders.
func (g guarantee) weak() bool { return g == F || g == V }

// guaranteeFor returns the cell of a fault in the backend's column.
func (b backend) guaranteeFor(f fault) guarantee {
	if g, ok := b.guarantees[f.name]; ok {
		return g
	}
	if b.direct && f.network {
		return none
	}
	return f.guarantee
}
