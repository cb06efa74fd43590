package fence_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/fence"
)

// However many requests hang, a newer holder waits for one Turn at most.
func TestHangingRequestsDoNotAddUp(t *testing.T) {
	const turn, hanging, newer = 10 * time.Second, 20, 100
	for name, c := range map[string]struct {
		token              func(i int) int // of a hanging request
		hangMode, nextMode string
	}{
		"one old writer":              {func(int) int { return 1 }, "", ""},
		"many old writers":            {func(i int) int { return 1 + i }, "", ""},
		"old readers":                 {func(i int) int { return 1 + i }, "shared", ""},
		"readers with made-up tokens": {func(i int) int { return 1000 + i }, "shared", ""},
		"a reader after a writer":     {func(int) int { return 1 }, "", "shared"},
		"a reader after readers":      {func(i int) int { return 1 + i }, "shared", "shared"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &fence.Handler{Guard: new(fence.Gate).Guard(), Resource: byQuery, Turn: turn,
					Next: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
						if fence.FromContext(r.Context()).Token() != newer {
							<-r.Context().Done()
						}
					})}
				ctx, cancel := context.WithCancel(t.Context())
				send := func(token int, mode string) int {
					r, w := httptest.NewRequestWithContext(ctx, "GET", "/?r=a", nil), httptest.NewRecorder()
					r.Header.Set(fence.TokenHeader, strconv.Itoa(token))
					r.Header.Set(fence.HoldHeader, "h")
					r.Header.Set(fence.ModeHeader, mode)
					h.ServeHTTP(w, r)
					return w.Code
				}
				var wg sync.WaitGroup
				for i := range hanging {
					wg.Go(func() { send(c.token(i), c.hangMode) })
					synctest.Wait()
				}
				for range 2 {
					began := time.Now()
					if status := send(newer, c.nextMode); status != http.StatusOK || time.Since(began) > turn {
						t.Errorf("the newer holder got %d after %v, want 200 within %v", status, time.Since(began),
							turn)
					}
					synctest.Wait()
				}
				cancel()
				wg.Wait()
			})
		})
	}
}
