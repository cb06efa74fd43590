package members

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
)

// problems returns the findings that do not pass.
func problems(t *testing.T, d driver.Examiner) []driver.Finding {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	return slices.DeleteFunc(d.Examine(ctx, time.Minute), func(f driver.Finding) bool { return f.Level == driver.Fine })
}

func TestExamineNamesAFailedMember(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{Members: 3, Cuttable: true})
	d := suite.Open(t, c.URL, nil)
	if found := problems(t, d); len(found) > 0 {
		t.Errorf("a healthy cluster: %+v", found)
	}
	m := follower(c)
	wantWarning := func(why string) {
		t.Helper()
		for range c.Members { // The requests go to the members in turn.
			found := problems(t, d)
			if len(found) != 1 || found[0].Level != driver.Warning || !strings.Contains(found[0].Why, "1 of 3") ||
				!strings.Contains(found[0].Why, m.Addr+" "+why) {
				t.Errorf("got %+v, want one warning that %s %s", found, m.Addr, why)
			}
		}
	}
	cutOff(t, c, m)
	wantWarning("has no leader")
	m.Stop()
	defer m.Cont()
	wantWarning("does not respond")
}

func TestExamineDoesNotBlamePrivilegesForALostQuorum(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{Members: 3})
	d := suite.Open(t, c.URL, nil)
	c.Members[1].Kill()
	c.Members[2].Kill()
	awaitNoLeader(t, c, c.Members[0])
	found := problems(t, d)
	counts := func(f driver.Finding) bool { return strings.Contains(f.Why, "3 of 3") }
	blames := func(f driver.Finding) bool { return strings.Contains(f.Remedy, "privilege") }
	if !slices.ContainsFunc(found, counts) || slices.ContainsFunc(found, blames) {
		t.Errorf("got %+v", found)
	}
}

// Some versions let only root read the status and the alarms. The tests have none of them, so the denial is a model.
func TestExamineDoesNotTakeADenialForAFailedMember(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	d := etcdlock.New(interceptedClient(t, c.Members, func(_ context.Context, request any, send func() error) error {
		switch request.(type) {
		case *pb.StatusRequest, *pb.AlarmRequest:
			return rpctypes.ErrGRPCPermissionDenied
		}
		return send()
	}), nil)
	defer d.Close()
	found := problems(t, d)
	blamesOthers := func(f driver.Finding) bool { return !strings.Contains(f.Remedy, "privilege") }
	if len(found) != 2 || slices.ContainsFunc(found, blamesOthers) {
		t.Errorf("got %+v, want two warnings about privileges", found)
	}
}
