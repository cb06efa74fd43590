package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

func TestStatusThatIsAboutToChangeIsRenewedSooner(t *testing.T) {
	for name, c := range map[string]struct {
		status status
		uptime time.Duration
		want   time.Duration
	}{
		"a steady one":                       {want: refreshInterval},
		"a replica loads":                    {status: status{policy: policy{loading: true}}, want: catchUpInterval},
		"another process may publish a loss": {status: status{replacedRun: true}, want: catchUpInterval},
		"the loss is known":                  {status: status{replacedRun: true, policy: policy{loss: loss{found: true}}}, want: refreshInterval},
		"the lost leases have ended":         {status: status{replacedRun: true}, uptime: maxHoldBack, want: refreshInterval},
	} {
		synctest.Test(t, func(t *testing.T) {
			client := &slowClient{respond: make(chan struct{})}
			s := New(client, Options{})
			defer s.Close()
			defer close(client.respond)

			time.Sleep(time.Hour) // The instant 0 means "never".
			sh, probed := s.shards.of("orders"), driver.Now()
			c.status.started = probed.Add(-c.uptime)
			sh.status.Store(&c.status)
			sh.lastProbe.Store(int64(probed))
			for sh.lastProbe.Load() == int64(probed) {
				time.Sleep(catchUpInterval / 2)
				s.refresh("orders")
			}
			if got := driver.Now().Sub(probed); got != c.want {
				t.Errorf("%s: the next probe begins after %v, want %v", name, got, c.want)
			}
		})
	}
}
