package main

// class is what a cell of the table of guarantees says.
type class string

const (
	K    class = "K" // exclusion kept by the lock alone
	D    class = "D" // kept because the holder stops at its trust deadline
	A    class = "A" // only availability suffers
	F    class = "F" // the lock alone may break; safe with the token
	V    class = "V" // may be violated, and tokens may repeat or fall
	none class = "–" // it cannot happen, or is not tried
)

// admits are the findings that may be seen in such a cell. Each of them must be, but those of A.
func (c class) admits(g grade) bool {
	switch c {
	case A:
		return g == late
	case F:
		return g == lockBroken
	case V:
		return g == lockBroken || g == tokenLost
	}
	return false
}

// weak reports whether the cell says that the lock may break.
func (c class) weak() bool { return c == F || c == V }

// promised returns the cell of a fault in a store's column.
func (s store) promised(f fault) class {
	if c, ok := s.promises[f.name]; ok {
		return c
	}
	return f.promise
}
