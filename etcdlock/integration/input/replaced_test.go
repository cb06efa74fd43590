package input

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// startLoops starts a leader, a follower and a job, each on its own driver, and returns the channel of their results.
func startLoops(t *testing.T, open func() *etcdlock.Driver) chan error {
	ended, leading := make(chan error, 3), make(chan struct{}, 1)
	client := func() *pawl.Client {
		locks := pawl.New(open())
		t.Cleanup(func() { locks.Close() })
		return locks
	}
	lead := func(ctx context.Context) error {
		select {
		case leading <- struct{}{}:
		default:
		}
		<-ctx.Done()
		return nil
	}
	for _, e := range []*pawl.Election{client().Election("e"), client().Election("e")} {
		go func() { ended <- e.Run(t.Context(), "", lead) }()
	}
	job := client().Schedule("job", time.Second)
	go func() { ended <- job.Run(t.Context(), func(context.Context) error { return nil }) }()
	<-leading
	time.Sleep(time.Second) // The follower waits, and the job has had a tick.
	return ended
}

func mustSayRestart(t *testing.T, ended chan error) {
	for range cap(ended) {
		select {
		case err := <-ended:
			says(t, err, "restart this process")
			if !errors.Is(err, pawl.ErrInvalid) {
				t.Errorf("%v is not permanent", err)
			}
		case <-time.After(90 * time.Second):
			t.Fatal("a loop has not returned")
		}
	}
}

// A second cluster stands for one that was restored with a new ID.
func TestLoopsEndWhenTheClusterIsReplaced(t *testing.T) {
	t.Parallel()
	p := testkit.StartProxy(t, etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr)
	ended := startLoops(t, func() *etcdlock.Driver { return suite.Open(t, "etcd://"+p.Addr, nil) })
	p.Redirect(etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr)
	mustSayRestart(t, ended)
}

func TestLoopsEndWhenTheCallersClientIsClosed(t *testing.T) {
	t.Parallel()
	client := etcdtest.Start(t, etcdtest.Options{}).Client()
	ended := startLoops(t, func() *etcdlock.Driver { return etcdlock.New(client, nil) })
	client.Close()
	mustSayRestart(t, ended)
}

func TestStrayEndpointEndsNoLoopAndNoLease(t *testing.T) {
	t.Parallel()
	member := etcdtest.Start(t, etcdtest.Options{}).Members[0]
	stray := testkit.StartProxy(t, member.Addr)
	open := func() *etcdlock.Driver { return suite.Open(t, "etcd://"+member.Addr+","+stray.Addr, nil) }
	ended := startLoops(t, open)
	locks := pawl.New(open()).With(pawl.Options{TTL: 15 * time.Second})
	defer locks.Close()
	lease, err := locks.Mutex("held").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	stray.Redirect(etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr)
	time.Sleep(25 * time.Second) // longer than the search for the first cluster
	if err := lease.Err(); err != nil {
		t.Error(err)
	}
	member.Kill()
	time.Sleep(2 * time.Second)
	member.Restart()
	select {
	case err := <-ended:
		t.Fatal(err)
	case <-time.After(5 * time.Second):
	}
}
