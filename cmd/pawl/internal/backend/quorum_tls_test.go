package backend

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// Otherwise one member could pose as a majority.
func TestMemberCannotUseTheCertificateOfAnother(t *testing.T) {
	ca, server := certtest.NewAuthority(t), redistest.Start(t).Addr
	member := func() string { return ca.Relay(server, "localhost", time.Hour) }
	hosts := strings.Replace(member(), "127.0.0.1", "localhost", 1) + "," + member() + "," + member()
	_, err := openQuorum(t.Context(), "redlock://"+hosts+"?tls=true&ca="+ca.File, "")
	if !errors.Is(err, driver.ErrDenied) || !strings.Contains(err.Error(), "1 of 3") {
		t.Errorf("got %v, want the refusal of two certificates", err)
	}
}
