// Kubernetes runs a leader and a nightly job among the replicas of the Deployment in manifest.yaml.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/kubelock"
)

func main() {
	backend, err := kubelock.InCluster(kubelock.Options{})
	if err != nil {
		log.Fatal(err)
	}
	locks := pawl.New(backend)
	defer locks.Close()

	// On SIGTERM the leader resigns, and the next replica leads at once.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	pod, _ := os.Hostname()

	var wg sync.WaitGroup
	wg.Go(func() {
		defer stop()
		log.Print(locks.Election("reports-leader").Run(ctx, pod, func(ctx context.Context) error {
			log.Print("leading")
			<-ctx.Done()
			return nil
		}))
	})
	wg.Go(func() {
		defer stop()
		log.Print(locks.Schedule("nightly-report", 24*time.Hour).Run(ctx, func(context.Context) error {
			log.Print("one replica writes the report, at midnight UTC")
			return nil
		}))
	})
	wg.Wait()
}
