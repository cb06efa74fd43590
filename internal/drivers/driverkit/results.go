package driverkit

import (
	"crypto/rand"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// NewResultID returns a hold's ID for a result that is stored without a hold.
func NewResultID() string {
	var b [16]byte
	rand.Read(b[:])
	return fmt.Sprintf("%x-%x-%x-%x-%x:1", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// CheckPut returns [driver.ErrInvalid] if the arguments of [driver.ResultStore.PutResult] are invalid on every backend.
func CheckPut(name string, keep time.Duration) error {
	if keep <= 0 {
		return fmt.Errorf("%w: a result must be kept for a positive time, not %v", driver.ErrInvalid, keep)
	}
	return driver.CheckName(name)
}
