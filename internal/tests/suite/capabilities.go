package suite

import "github.com/pawl-lock/pawl/driver"

// Capabilities is a set of what a backend can do. A rule or a case runs only if the backend has all that it needs.
type Capabilities uint64

// The optional interfaces of package driver.
const (
	Inspects Capabilities = 1 << iota
	Watches
	Attaches
	Raises
	Resizes
	Examines
	StoresResults
	IsNamed

	// FirstStated is the first bit for the capabilities that no interface reveals, and that a suite's Harness states.
	FirstStated
)

// CapabilitiesOf returns the optional interfaces that d implements.
func CapabilitiesOf(d driver.Driver) Capabilities {
	return ifImplements[driver.Inspector](d, Inspects) |
		ifImplements[driver.Watcher](d, Watches) |
		ifImplements[driver.Attacher](d, Attaches) |
		ifImplements[driver.Raiser](d, Raises) |
		ifImplements[driver.Resizer](d, Resizes) |
		ifImplements[driver.Examiner](d, Examines) |
		ifImplements[driver.ResultStore](d, StoresResults) |
		ifImplements[driver.Named](d, IsNamed)
}

func ifImplements[I any](d driver.Driver, c Capabilities) Capabilities {
	if _, ok := d.(I); ok {
		return c
	}
	return 0
}
