package page

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pawl-lock/pawl"
)

// TestPicturesOfTheManual shows what the manual's pictures show. With -shots ../../docs/operations, it replaces them.
func TestPicturesOfTheManual(t *testing.T) {
	t.Parallel()
	main, orders := newStage(t), newStage(t)
	url := open(t, operator("oncall"), map[string]*stage{"redis-main": main, "orders-db": orders})
	ctx := browser(t)
	quiet(main, orders)
	odd(main, orders)
	stuck(main)
	do(t, ctx, chromedp.EmulateViewport(1280, 900), scheme("light"), chromedp.Navigate(url))
	awaitText(t, ctx, "h1", "checkout:settle:eu is stuck, with 9 waiting")
	shot(t, ctx, "web-ui")

	jobs := newStage(t)
	url = open(t, operator("oncall"), map[string]*stage{"redis-main": jobs})
	node := connect(t, jobs.Share(), nil).With(pawl.Options{Holder: "shop@web-01"})
	latest := time.Now().Truncate(time.Hour)
	for i, result := range []error{nil, nil, nil, errors.New("upload invoice 71020: 503 Service Unavailable")} {
		tick := latest.Add(time.Duration(i-3) * time.Hour)
		node.Schedule("invoices", time.Hour).RunTick(t.Context(), tick, 0, func(context.Context) error {
			time.Sleep(120 * time.Millisecond)
			return result
		})
	}
	do(t, ctx, chromedp.EmulateViewport(1280, 706), chromedp.Navigate(url+"job?store=redis-main&name=invoices"))
	awaitText(t, ctx, "#answer", "invoices is failing")
	awaitText(t, ctx, ".runs", "succeeded")
	shot(t, ctx, "web-ui-jobs")
}
