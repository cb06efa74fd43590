package sim

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// recordServer stores versioned records, as Kubernetes and S3 do. Its clients use the driver that those two share.
type recordServer struct {
	watchable bool
	options   records.Options

	mu      sync.Mutex
	objects map[string]records.Object
	version int
	offset  time.Duration // of its clock
	watches []*recordWatch
}

type recordWatch struct {
	key  string
	send func(records.Object)
}

func newPolledRecords(w *world, _ int) server {
	s := &recordServer{objects: map[string]records.Object{}, options: records.Options{Logger: discard}}
	if w.program.Has(shortRetention) {
		s.options.Retention = 30 * time.Second
	}
	return s
}

func newWatchedRecords(w *world, index int) server {
	s := newPolledRecords(w, index).(*recordServer)
	s.watchable = true
	return s
}

func (s *recordServer) connect(l *link) driver.Driver {
	store := &recordStore{s, l}
	if s.watchable {
		return records.New(watchingStore{store}, s.options)
	}
	return records.New(store, s.options)
}

func (s *recordServer) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *recordServer) restartEmpty() {
	s.update(func() {
		for _, key := range slices.Sorted(maps.Keys(s.objects)) {
			s.storeLocked(key, nil)
		}
	})
}

func (s *recordServer) evict(name string, _ int) {
	s.update(func() { s.storeLocked(records.Key(name), nil) })
}

func (s *recordServer) StepClock(d time.Duration) { s.update(func() { s.offset += d }) }

// storeLocked replaces a record, or deletes it if data is nil.
func (s *recordServer) storeLocked(key string, data []byte) {
	delete(s.objects, key)
	if data != nil {
		s.version++
		s.objects[key] = records.Object{Data: data, Version: strconv.Itoa(s.version)}
	}
	for _, w := range s.watches {
		if w.key == key {
			w.send(s.objects[key])
		}
	}
}

func (s *recordServer) keys() ([]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.objects)), nil
}

func (s *recordServer) readLocked(key string) object {
	o := s.objects[key]
	o.Now = time.Now().Add(s.offset).Truncate(time.Second)
	return object(o)
}

// object is a records.Object that is readable in the log.
type object records.Object

func (o object) String() string { return "version " + o.Version + " " + string(o.Data) }

// recordStore implements records.Store.
type recordStore struct {
	server *recordServer
	link   *link
}

func (s *recordStore) Get(ctx context.Context, key string) (records.Object, error) {
	o, err := invoke(ctx, s.link, "Get", key, func() (object, error) {
		s.server.mu.Lock()
		defer s.server.mu.Unlock()
		return s.server.readLocked(key), nil
	})
	return records.Object(o), err
}

func (s *recordStore) Put(ctx context.Context, key string, old records.Object, data []byte,
	_ *records.Summary) (records.Object, error) {
	o, err := invoke(ctx, s.link, "Put", key+" over version "+old.Version, func() (object, error) {
		s.server.mu.Lock()
		defer s.server.mu.Unlock()
		if s.server.objects[key].Version != old.Version {
			return object{}, records.ErrConflict
		}
		s.server.storeLocked(key, data)
		return s.server.readLocked(key), nil
	})
	return records.Object(o), err
}

func (s *recordStore) Delete(ctx context.Context, key string, old records.Object) error {
	_, err := s.Put(ctx, key, old, nil, nil)
	return err
}

func (s *recordStore) List(ctx context.Context, _ string) iter.Seq2[records.Entry, error] {
	return func(yield func(records.Entry, error) bool) {
		var keys []string
		err := records.RetryThrottled(ctx, func(ctx context.Context) (err error) {
			keys, err = invoke(ctx, s.link, "List", "", s.server.keys)
			return err
		})
		if err != nil {
			yield(records.Entry{}, err)
			return
		}
		for _, key := range keys {
			if !yield(records.Entry{Key: key}, nil) {
				return
			}
		}
	}
}

// watchTimeout bounds the opening of a watch. The driver leaves that to the store.
const watchTimeout = 10 * time.Second

// watchingStore also implements records.Watcher.
type watchingStore struct{ *recordStore }

func (s watchingStore) Watch(ctx context.Context, key string, observe func(records.Object)) error {
	opening, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	if err := command(opening, s.link, "Watch", key, func() error { return nil }); err != nil {
		return err
	}
	server, watch := s.server, &recordWatch{key: key}
	stream := s.link.openStream(ctx, func() {
		server.update(func() {
			server.watches = slices.DeleteFunc(server.watches, func(w *recordWatch) bool { return w == watch })
		})
	})
	watch.send = func(o records.Object) { stream.push(func() { observe(o) }) }
	server.update(func() {
		server.watches = append(server.watches, watch)
		watch.send(server.objects[key])
	})
	stream.run()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return errReset
}
