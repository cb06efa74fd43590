// Package lockinfo lets packages other than pawl see what a lock would acquire, before they wait for it.
package lockinfo

import "github.com/pawl-lock/pawl/driver"

// Lock is one name in one backend.
type Lock struct {
	Name     string
	Kind     driver.Kind
	NoTokens bool // see driver.Limits
}

// Of returns the locks that a pawl.Locker or a *pawl.Multi would acquire, each once, or the error with which its Lock
// would refuse it. It sends no request. Package pawl sets it, since its types keep their fields private.
var Of func(lock any) ([]Lock, error)
