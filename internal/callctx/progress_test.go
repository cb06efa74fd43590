package callctx_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/callctx"
)

func TestTimeoutCountsFromTheLatestReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports := 0
		ctx, stop := callctx.WithProgressTimeout(callctx.ObserveProgress(t.Context(), func() { reports++ }), time.Second)
		defer stop()
		request, cancel := context.WithTimeout(ctx, time.Hour)
		defer cancel()

		for range 100 {
			time.Sleep(999 * time.Millisecond)
			callctx.ReportProgress(request)
		}
		if ctx.Err() != nil || reports != 100 {
			t.Fatalf("the error is %v after %d reports", ctx.Err(), reports)
		}

		silentSince := time.Now()
		<-request.Done()
		if took := time.Since(silentSince); took != time.Second {
			t.Errorf("it ended after %v of silence", took)
		}
		for i, err := range []error{ctx.Err(), context.Cause(ctx), request.Err(), context.Cause(request)} {
			if err != context.DeadlineExceeded {
				t.Errorf("error %d is %v", i, err)
			}
		}
	})
}

func TestCancellationIsNoTimeout(t *testing.T) {
	parent, cancel := context.WithCancel(t.Context())
	ctx, stop := callctx.WithProgressTimeout(parent, time.Hour)
	defer stop()
	cancel()
	<-ctx.Done()
	if ctx.Err() != context.Canceled {
		t.Errorf("the error is %v", ctx.Err())
	}
}
