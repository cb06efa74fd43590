package etcdlock_test

import (
	"testing"

	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
)

// The suite on three members and on etcd 3.4 is in the directory integration.
func TestConformance(t *testing.T) {
	drivertest.Run(t, suite.Harness(etcdtest.Start(t, etcdtest.Options{}), nil))
}
