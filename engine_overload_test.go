package pawl

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

func TestYieldDoesNotShortenTheWaitOfARequest(t *testing.T) {
	now := driver.Now()
	w := waiter{since: now, deadline: now.Add(time.Minute), sent: now.Add(50 * time.Second), yielded: true}
	if got := w.requestDeadline().Sub(w.sent); got != time.Minute {
		t.Errorf("the backend is told of a wait of %v, want a minute", got)
	}
}
