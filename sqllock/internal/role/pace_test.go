package role

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

const latency = 10 * time.Millisecond

// server is a model of a server that is read-only until it is promoted, behind a Pacer.
type server struct {
	Pacer
	promotion time.Time
	after     error // the result of a write after the promotion
	writes    atomic.Int32
}

// readOnlyFor returns a server that has just refused a write.
func readOnlyFor(d time.Duration) *server {
	s := &server{promotion: time.Now().Add(d)}
	s.write(time.Minute)
	return s
}

func (s *server) write(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := s.Await(ctx); err != nil {
		return err
	}
	s.writes.Add(1)
	sent, err := time.Now(), s.after
	if sent.Before(s.promotion) {
		err = fault.ErrReadOnly
	}
	if !task.Sleep(ctx, latency) {
		err = ctx.Err()
	}
	s.Record(ctx, sent, err)
	return err
}

// The promotion falls before, into and after the attempt that others share.
func TestWritesShareOneAttemptUntilThePromotion(t *testing.T) {
	for offset := time.Duration(0); offset < writeInterval+2*latency; offset += latency / 2 {
		synctest.Test(t, func(t *testing.T) {
			const outage = 3 * time.Second
			s := readOnlyFor(outage + offset)
			var calls sync.WaitGroup
			defer calls.Wait()
			call := func() {
				began := time.Now()
				err := s.write(time.Minute)
				const longest = writeInterval + 3*latency // the attempt in flight, the next one, and its own
				if took := time.Since(began); took > longest {
					t.Errorf("a write has taken %v", took)
				}
				if err != nil && !began.Before(s.promotion) {
					t.Errorf("a write that began %v after the promotion returns %v", began.Sub(s.promotion), err)
				}
			}
			for ; time.Now().Before(s.promotion); time.Sleep(latency / 4) {
				calls.Go(call)
			}
			if n, most := s.writes.Load(), int32(outage/writeInterval)+2; n > most {
				t.Errorf("the read-only server has got %d writes, want at most %d", n, most)
			}
			for range 10 {
				calls.Go(call)
				time.Sleep(latency / 4)
			}
		})
	}
}

func TestAnyOtherResultEndsThePacing(t *testing.T) {
	for _, result := range []error{nil, io.EOF} {
		synctest.Test(t, func(t *testing.T) {
			s := readOnlyFor(latency)
			s.after = result
			if err := s.write(time.Minute); err != result || s.Paced() {
				t.Errorf("a write returns %v, want %v; paced: %v", err, result, s.Paced())
			}
		})
	}
}

func TestWriteThatTimesOutNamesTheRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := readOnlyFor(time.Hour)
		err := s.write(latency)
		if !errors.Is(err, context.DeadlineExceeded) || !fault.Of(err).ReadOnly || s.writes.Load() != 1 {
			t.Errorf("got %v after %d writes", err, s.writes.Load())
		}
	})
}

// The write that is sent for the others has too little time for a result.
func TestRefusalDelaysWritesForAtMostASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := readOnlyFor(latency)
		refused := time.Now()
		time.Sleep(writeInterval + latency)
		s.write(latency / 2)
		if !s.Paced() {
			t.Error("a caller that has left has ended the pacing")
		}
		if err := s.write(time.Minute); err != nil || time.Since(refused) != refusalLifetime+latency {
			t.Errorf("the next write returns %v after %v", err, time.Since(refused))
		}
	})
}
