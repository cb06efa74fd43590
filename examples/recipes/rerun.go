package recipes

import (
	"context"

	"github.com/pawl-lock/pawl"
)

// RerunInvoices requests a rerun of every outstanding tick of the tenants' jobs, except of those that are paused.
func RerunInvoices(ctx context.Context, locks *pawl.Client) error {
	for job, err := range locks.Jobs(ctx, "invoice:") {
		if err == nil && job.Pause == nil && len(job.OutstandingTicks()) > 0 {
			_, err = locks.RerunTicks(ctx, job.Name, pawl.TickSelection{All: true})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
