package records_test

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// memory is a backend whose versions are hashes of the contents, as ETags are.
type memory struct {
	mu       sync.Mutex
	data     map[string][]byte
	watchers map[chan records.Object]string
}

func newMemory() *memory {
	return &memory{data: map[string][]byte{}, watchers: map[chan records.Object]string{}}
}

func (m *memory) objectLocked(key string) records.Object {
	o := records.Object{Data: m.data[key]}
	if o.Data != nil {
		o.Version = fmt.Sprintf("%x", sha256.Sum256(o.Data))
	}
	return o
}

// set replaces a record unconditionally, or deletes it if data is nil.
func (m *memory) set(key string, data []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.setLocked(key, data)
}

func (m *memory) setLocked(key string, data []byte) {
	if m.data[key] = data; data == nil {
		delete(m.data, key)
	}
	for events, watched := range m.watchers {
		if watched == key {
			events <- m.objectLocked(key)
		}
	}
}

func (m *memory) get(key string) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.data[key]
}

func (m *memory) keys() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.data))
}

// server is one server of a memory backend, with its own clock and faults.
type server struct {
	*memory
	ahead func() time.Duration // of its clock; nil: 0

	// intercept, if not nil, handles each request: "get", "put", "delete", "list" or "watch". send applies it.
	intercept func(ctx context.Context, verb string, send func() error) error
}

// distant returns a server whose reads take about a round trip, and whose writes two and a half.
func distant(m *memory, roundTrip time.Duration) *server {
	random := testkit.NewRandom(1)
	return &server{memory: m, intercept: func(ctx context.Context, verb string, send func() error) error {
		half := roundTrip*3/8 + random.Duration(roundTrip/4)
		if verb == "put" {
			half = half * 5 / 2
		}
		if !task.Sleep(ctx, half) {
			return ctx.Err()
		}
		err := send()
		task.Sleep(ctx, half)
		return cmp.Or(ctx.Err(), err)
	}}
}

func (s *server) now() time.Time {
	now := time.Now()
	if s.ahead != nil {
		now = now.Add(s.ahead())
	}
	return now.Truncate(time.Second)
}

func (s *server) request(ctx context.Context, verb string, send func() error) error {
	if s.intercept != nil {
		return s.intercept(ctx, verb, send)
	}
	return send()
}

func (s *server) Get(ctx context.Context, key string) (o records.Object, err error) {
	err = s.request(ctx, "get", func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		o = s.objectLocked(key)
		o.Now = s.now()
		return nil
	})
	return o, err
}

func (s *server) swap(ctx context.Context, verb, key string, old records.Object, data []byte) (records.Object, error) {
	err := s.request(ctx, verb, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.objectLocked(key).Version != old.Version {
			return records.ErrConflict
		}
		s.setLocked(key, data)
		return nil
	})
	return records.Object{Data: data, Version: fmt.Sprintf("%x", sha256.Sum256(data)), Now: s.now()}, err
}

func (s *server) Put(ctx context.Context, key string, old records.Object, data []byte,
	_ *records.Summary) (records.Object, error) {
	return s.swap(ctx, "put", key, old, data)
}

func (s *server) Delete(ctx context.Context, key string, old records.Object) error {
	_, err := s.swap(ctx, "delete", key, old, nil)
	return err
}

func (s *server) List(ctx context.Context, _ string) iter.Seq2[records.Entry, error] {
	return func(yield func(records.Entry, error) bool) {
		if err := s.request(ctx, "list", func() error { return nil }); err != nil {
			yield(records.Entry{}, err)
			return
		}
		for _, key := range s.keys() {
			if !yield(records.Entry{Key: key}, nil) {
				return
			}
		}
	}
}

// watchingServer is a server with a watch.
type watchingServer struct{ *server }

func (s watchingServer) Watch(ctx context.Context, key string, observe func(records.Object)) error {
	return s.request(ctx, "watch", func() error {
		events := make(chan records.Object, 1<<10)
		s.mu.Lock()
		s.watchers[events] = key
		events <- s.objectLocked(key)
		s.mu.Unlock()
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.watchers, events)
		}()
		for {
			select {
			case o := <-events:
				observe(o)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
}
