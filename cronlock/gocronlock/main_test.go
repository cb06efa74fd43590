package gocronlock_test

import (
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func TestMain(m *testing.M) {
	testkit.UseFarZone()
	m.Run()
}
