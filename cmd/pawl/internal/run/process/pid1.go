package process

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"syscall"
)

// isInit reports whether this is the first process of a container. The kernel does not let that die of a signal that
// it sends to itself, and the Go runtime then exits with 2.
func isInit() bool { return os.Getpid() == 1 }

// uncaught receives the signals of ExitAtSignalAsInit.
var uncaught = make(chan os.Signal, 1)

// ExitAtSignalAsInit makes the first process of a container exit with 128+n where another would die of signal n. That
// lasts until stop or [Catch] is called.
func ExitAtSignalAsInit() (stop func()) {
	if !isInit() {
		return func() {}
	}
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM} {
		if !signal.Ignored(s) {
			signal.Notify(uncaught, s)
		}
	}
	stopped := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case s := <-uncaught:
			os.Exit(128 + Number(s))
		case <-stopped:
		}
	})
	return func() {
		close(stopped)
		wg.Wait()
	}
}

// Catch is signal.Notify for a command that handles the terminating signals itself.
func Catch(c chan<- os.Signal, signals ...os.Signal) {
	signal.Notify(c, signals...)
	signal.Stop(uncaught)
}

// CatchContext is [Catch] in the form of signal.NotifyContext.
func CatchContext(parent context.Context, signals ...os.Signal) (context.Context, context.CancelFunc) {
	defer signal.Stop(uncaught)
	return signal.NotifyContext(parent, signals...)
}
