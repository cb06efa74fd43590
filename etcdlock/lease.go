package etcdlock

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// lease is a lease of the cluster. Each place gets one of its own, so that the store ends what nobody renews, and so
// that ending the lease undoes a request for certain: what arrives later has no lease to live by. A lease whose key is
// gone is spared for the next place, so that a lock costs no more than its key. Many holds that are renewed share one,
// so that few keepalives are enough.
type lease struct {
	id      int64
	seconds int64         // asked for
	ttl     time.Duration // granted
	sent    atomic.Int64  // a driver.Instant before the last answered keepalive
	late    atomic.Bool   // a request that puts a key under it may still arrive
}

// seconds is a duration as a lease has it: rounded up, so that no hold is shorter than it was asked for.
func seconds(d time.Duration) int64 { return int64((d + time.Second - 1) / time.Second) }

func (l *lease) age() time.Duration { return driver.Now().Sub(driver.Instant(l.sent.Load())) }

// due returns how long the next keepalive can wait.
func (l *lease) due() time.Duration { return max(l.ttl/4-l.age(), l.ttl/20) }

// lease returns a lease that has most of its time left: a spare one, or a new one.
func (d *Driver) lease(ctx context.Context, ttl time.Duration) (*lease, error) {
	n := seconds(ttl)
	for {
		d.mu.Lock()
		spare := d.spare[n]
		if len(spare) == 0 {
			d.mu.Unlock()
			return d.grant(ctx, n)
		}
		l := spare[len(spare)-1]
		d.spare[n] = spare[:len(spare)-1]
		d.mu.Unlock()
		if age := l.age(); age < l.ttl/4 || age < l.ttl*3/4 && d.refresh(ctx, l) == nil {
			return l, nil
		}
	}
}

// grant gets a new lease. If ctx ends first, the next place gets it.
func (d *Driver) grant(ctx context.Context, seconds int64) (*lease, error) {
	l := &lease{seconds: seconds}
	done := make(chan error)
	if !d.life.Go(func() {
		own, stop := d.bound(context.Background(), time.Duration(seconds)*time.Second)
		defer stop()
		l.sent.Store(int64(driver.Now()))
		r, _, err := ask(own, d, func(ctx context.Context) (*pb.LeaseGrantResponse, error) {
			return d.leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: seconds})
		})
		if err == nil {
			l.id, l.ttl = r.ID, time.Duration(r.TTL)*time.Second
		}
		select {
		case done <- err:
		case <-ctx.Done():
			if err == nil {
				d.giveBack(l)
			}
		}
	}) {
		return nil, task.ErrClosed
	}
	select {
	case err := <-done:
		return l, undone(err)
	case <-ctx.Done():
		return nil, undone(translate(ctx, ctx.Err()))
	}
}

// giveBack takes a lease that no key lives by.
func (d *Driver) giveBack(l *lease) {
	if l.late.Load() {
		d.retire(l)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	spare := d.spare[l.seconds]
	for len(spare) > 0 && spare[0].age() > l.ttl {
		spare = spare[1:]
	}
	d.spare[l.seconds] = append(spare, l)
}

// revoke ends a lease, and with it every key and every late request for one.
func (d *Driver) revoke(ctx context.Context, l *lease) error {
	_, _, err := ask(ctx, d, func(ctx context.Context) (*pb.LeaseRevokeResponse, error) {
		return d.leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: l.id})
	})
	if leaseGone(err) {
		return nil
	}
	return err
}

// retire revokes a lease in the background. If that fails until the driver is closed, the lease runs out by itself.
func (d *Driver) retire(l *lease) {
	d.life.Go(func() {
		for end := driver.Now().Add(l.ttl); driver.Now() < end; {
			ctx, stop := d.bound(d.life, minLimit)
			err := d.revoke(ctx, l)
			stop()
			if err == nil || !task.Sleep(d.life, silence) {
				return
			}
		}
	})
}

// refresh gives a lease its full time again.
func (d *Driver) refresh(ctx context.Context, l *lease) error {
	sent := driver.Now()
	r, _, err := ask(ctx, d, func(ctx context.Context) (*pb.LeaseKeepAliveResponse, error) { return d.beat(ctx, l.id) })
	switch {
	case err != nil:
		return err
	case r.TTL <= 0:
		return errLeaseGone
	}
	l.sent.Store(int64(sent))
	return nil
}

// beatStream is a stream of keepalives. A few idle ones are kept, since with authentication each new one costs the
// cluster a login.
type beatStream struct {
	pb.Lease_LeaseKeepAliveClient
	cancel context.CancelFunc
}

// beat sends one keepalive.
func (d *Driver) beat(ctx context.Context, id int64) (r *pb.LeaseKeepAliveResponse, err error) {
	var s beatStream
	var life context.Context
	select {
	case s = <-d.beats:
	default:
		life, s.cancel = context.WithCancel(d.life)
	}
	stop := context.AfterFunc(ctx, s.cancel)
	if life != nil {
		s.Lease_LeaseKeepAliveClient, err = d.leases.LeaseKeepAlive(life)
	}
	if err == nil {
		s.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv says what was wrong
		r, err = s.Recv()
	}
	if err == nil && r.ID != id {
		err = errors.New("a keepalive was answered for another lease")
	}
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		s.cancel()
		return nil, err
	}
	select {
	case d.beats <- s:
	default:
		s.cancel()
	}
	return r, nil
}
