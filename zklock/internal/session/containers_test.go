package session

import (
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

func TestWhenAContainerIsIdle(t *testing.T) {
	created := time.Unix(0, 0)
	c := &container{created: created, due: created.Add(10 * time.Second)}
	for _, step := range []struct {
		what string
		stat zk.Stat
		wait time.Duration // 0: it is idle
	}{
		{"in use", zk.Stat{Pzxid: 1, Cversion: 1, NumChildren: 1}, 10 * time.Second},
		{"still in use", zk.Stat{Pzxid: 1, Cversion: 1, NumChildren: 1}, 20 * time.Second},
		{"used once", zk.Stat{Pzxid: 2, Cversion: 2}, 2 * time.Second},
		{"used between two reads", zk.Stat{Pzxid: 4, Cversion: 4}, time.Minute},
		{"unchanged", zk.Stat{Pzxid: 4, Cversion: 4}, 0},
	} {
		now := c.due
		idle := c.observe(&step.stat, now)
		if wait := c.due.Sub(now); idle != (step.wait == 0) || wait != step.wait {
			t.Errorf("%s: idle is %v and the next read is in %v, want %v", step.what, idle, wait, step.wait)
		}
	}
}

func TestLongLivedContainersLeaveRoomForNewOnes(t *testing.T) {
	var cs containers
	now := time.Unix(0, 0)
	longLived, fresh := &container{due: now.Add(time.Hour)}, &container{due: now}
	for range maxContainers {
		cs.putBack(longLived)
	}
	for range maxContainers {
		cs.add(fresh)
	}
	if due, _ := cs.takeDue(now); len(due) != maxContainers/2 {
		t.Errorf("%d new containers are remembered, want %d", len(due), maxContainers/2)
	}
}
