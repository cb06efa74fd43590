package kubelock_test

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/kubelock"
)

// The pods of a Deployment elect a leader through the Lease "billing" in their namespace.
func Example() {
	backend, err := kubelock.InCluster(kubelock.Options{})
	if err != nil {
		log.Fatal(err)
	}
	locks := pawl.New(backend)
	defer locks.Close()

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	err = locks.Election("billing").Run(ctx, os.Getenv("HOSTNAME"), func(ctx context.Context) error {
		log.Print("leading")
		<-ctx.Done() // The term was lost, or the pod is stopping.
		return nil
	})
	log.Print(err)
}
