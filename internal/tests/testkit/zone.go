package testkit

import (
	"os"
	"time"
)

// FarZone is twelve hours behind UTC. So its date differs from UTC's in the first twelve hours of a test in fake time.
const FarZone = "Etc/GMT+12"

// UseFarZone makes FarZone the local zone of this process and of those that it starts. A time that reaches a user in the
// wrong zone then fails a test. Call it before any test has started.
func UseFarZone() {
	zone, err := time.LoadLocation(FarZone)
	if err != nil {
		panic(err)
	}
	time.Local = zone
	os.Setenv("TZ", FarZone)
}
