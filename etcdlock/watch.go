package etcdlock

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pawl-lock/pawl/internal/task"
)

// watches are all watches of a driver, on one stream. None begins at an old revision: the server serves those from a
// loop that runs every 100 ms. So whoever watches is told to look when the watch begins, and again when it does so anew
// because the stream was lost.
type watches struct {
	d      *Driver
	client pb.WatchClient
	begin  sync.Once
	kick   chan struct{} // capacity 1: there is something to send
	heard  atomic.Bool   // something, since the last look

	mu   sync.Mutex
	all  map[int64]*watch
	last int64 // ID
	todo []*pb.WatchRequest
}

// quiet is how long a member may say nothing after it was asked for a sign of life.
const quiet = 2 * time.Second

type watch struct {
	create *pb.WatchCreateRequest
	tell   func() // does not block
}

// add begins to watch a key, or, with an end, all keys up to it. tell is called when the watch is live, when a key is
// deleted and, if puts says so, when one is put.
func (ws *watches) add(key, end string, puts bool, tell func()) *watch {
	ws.begin.Do(func() { ws.d.life.Go(ws.listen) })
	w := &watch{&pb.WatchCreateRequest{Key: []byte(key)}, tell}
	if end != "" {
		w.create.RangeEnd = []byte(end)
	}
	if !puts {
		w.create.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.last++
	w.create.WatchId = ws.last
	ws.all[ws.last] = w
	ws.send(w.request())
	return w
}

func (w *watch) request() *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: w.create}}
}

// drop ends a watch; nil is none. A tell that is under way may still be heard.
func (ws *watches) drop(w *watch) {
	if w == nil {
		return
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	delete(ws.all, w.create.WatchId)
	end := &pb.WatchCancelRequest{WatchId: w.create.WatchId}
	ws.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: end}})
}

// send lets serve send a request. The caller has watches.mu.
func (ws *watches) send(r *pb.WatchRequest) {
	ws.todo = append(ws.todo, r)
	task.Wake(ws.kick)
}

// listen keeps a stream up until the driver is closed.
func (ws *watches) listen() {
	for ws.d.life.Err() == nil {
		ws.serve()
		task.Sleep(ws.d.life, 50*time.Millisecond+rand.N(200*time.Millisecond))
	}
}

// serve makes a stream with all watches, and serves it until it is lost.
func (ws *watches) serve() {
	ctx, cancel := context.WithCancel(ws.d.life)
	defer cancel()
	stream, err := ws.client.Watch(ctx)
	if err != nil {
		return
	}
	ws.mu.Lock()
	ws.todo = nil
	for _, w := range ws.all {
		ws.send(w.request())
	}
	ws.mu.Unlock()
	ws.d.life.Go(func() {
		defer cancel()
		for {
			if r, err := stream.Recv(); err != nil || ws.hear(r) != nil {
				return
			}
		}
	})
	ws.heard.Store(true)
	look := time.NewTicker(quiet)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ws.kick:
		case <-look.C:
			if !ws.heard.Load() { // the member stands still: another one may not
				return
			}
			ws.mu.Lock()
			if len(ws.all) > 0 { // it has to answer
				ws.heard.Store(false)
				ws.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{}})
			}
			ws.mu.Unlock()
		}
		ws.mu.Lock()
		todo := ws.todo
		ws.todo = nil
		ws.mu.Unlock()
		for _, r := range todo {
			stream.Send(r) // Recv says what was wrong
		}
	}
}

// hear carries out one message. An error ends the stream.
func (ws *watches) hear(r *pb.WatchResponse) error {
	ws.heard.Store(true)
	if err := ws.d.sameCluster(r.Header.GetClusterId()); err != nil {
		return err
	}
	ws.mu.Lock()
	w := ws.all[r.WatchId]
	ws.mu.Unlock()
	switch {
	case r.Canceled && (w != nil || r.WatchId == -1): // not at our request: perhaps the login is over
		return errors.New(r.CancelReason)
	case w != nil && (r.Created || len(r.Events) > 0):
		w.tell()
	}
	return nil
}

// Watch ticks when a contender comes to a name or goes, and when something may have been missed.
func (d *Driver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	if err := d.life.Ready(ctx); err != nil {
		return nil, err
	}
	base, told := d.base(name), make(chan struct{}, 1)
	w := d.watches.add(first(base), last(base), true, func() { task.Wake(told) })
	begun, cancel := context.WithTimeoutCause(ctx, 2*time.Second, errNoWatch)
	defer cancel()
	select {
	case <-told: // it is live
	case <-begun.Done():
		d.watches.drop(w)
		return nil, context.Cause(begun)
	}
	return d.life.Relay(ctx, told, func() { d.watches.drop(w) })
}
