package s3lock

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/pawl-lock/pawl/internal/records"
	"github.com/pawl-lock/pawl/internal/task"
)

const (
	// headStart lets the server evaluate the condition of the first write before the second is sent.
	headStart = 10 * time.Millisecond

	// raceDelay, plus two round trips, is how long a body is held back at most. A server that locks the object before it
	// reads the body, as MinIO does, makes the second write wait that long.
	raceDelay = 100 * time.Millisecond
)

// race sends two writes of a probe object on one condition, and returns how many were applied. The body of the first
// is held back until the second has finished, so a server that evaluates the condition before it reads the body, and
// not again when it stores the object, applies both. A false condition is not an error, but errConcurrent is.
func (s *store) race(ctx context.Context, name, etag string, roundTrip time.Duration) (applied int, err error) {
	started, start := context.WithCancel(context.Background())
	finished := make(chan struct{})
	holdBack := func(o *s3.Options) {
		next := o.HTTPClient
		o.HTTPClient = smithyhttp.ClientDoFunc(func(req *http.Request) (*http.Response, error) {
			req = req.Clone(req.Context())
			req.Body = &delayedBody{req.Body, sync.OnceFunc(func() {
				start()
				select {
				case <-finished:
				case <-time.After(raceDelay + 2*roundTrip):
				}
			})}
			return next.Do(req)
		})
	}
	first := make(chan error, 1)
	go func() {
		defer start()
		_, _, err := s.put(ctx, name, etag, probeData(), holdBack)
		first <- err
	}()
	<-started.Done()
	task.Sleep(ctx, headStart)
	_, _, second := s.put(ctx, name, etag, probeData())
	close(finished)
	for _, result := range []error{<-first, second} {
		if result == nil {
			applied++
		} else if errors.Is(result, errConcurrent) {
			err = cmp.Or(err, result)
		} else if !errors.Is(result, records.ErrConflict) {
			err = result
		}
	}
	return applied, err
}

// delayedBody calls wait before each read.
type delayedBody struct {
	io.ReadCloser
	wait func()
}

func (b *delayedBody) Read(p []byte) (int, error) {
	b.wait()
	return b.ReadCloser.Read(p)
}
