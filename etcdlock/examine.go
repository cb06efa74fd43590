package etcdlock

import (
	"context"
	"net"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/internal/drivers/multidial"
)

// Examine implements [driver.Examiner]. With authentication enabled, some versions let only root read the alarms.
func (d *Driver) Examine(ctx context.Context, _ time.Duration) []driver.Finding {
	var l checkup.List
	if d.life.ConfigErr != nil {
		l.Fail("options", "correct them", "%v", d.life.ConfigErr)
		return l
	}
	if ns := d.ignoredNamespace(); ns != "" {
		l.Warn("namespace", namespaceRemedy, "%s (the namespace is %q)", namespaceWarning, ns)
	}
	if name := d.nameWithSeveralAddresses(ctx); name != "" {
		l.Warn("endpoints", addressesRemedy, "%s (the host is %s)", addressesWarning, name)
	}
	d.examineMembers(ctx, &l)
	alarms, err := d.client.AlarmList(ctx)
	switch {
	case err != nil:
		l.NotChecked("alarms", err)
	case len(alarms.Alarms) == 0:
		l.Fine("alarms", "no alarm is raised")
	default:
		for _, a := range alarms.Alarms {
			if a.Alarm == pb.AlarmType_NOSPACE {
				l.Fail("alarms",
					"compact, run etcdctl defrag, raise --quota-backend-bytes if need be, then etcdctl alarm disarm",
					"member %x has raised NOSPACE: the cluster grants no new locks until it is disarmed", a.MemberID)
			} else {
				l.Fail("alarms", "replace that member, then etcdctl alarm disarm", "member %x has raised %s",
					a.MemberID, a.Alarm)
			}
		}
	}
	return l
}

const (
	addressesWarning = "the only endpoint has several addresses, and the client uses one of them: " +
		"if that member is cut off from the others, all leases end although the cluster has a quorum"
	addressesRemedy = "list the members one by one, unless the addresses are those of a load balancer"
)

// nameWithSeveralAddresses returns the name of the client's only endpoint if it stands for several hosts. It returns ""
// if the lookup fails or takes more than a second.
func (d *Driver) nameWithSeveralAddresses(ctx context.Context) string {
	endpoints := d.client.Endpoints()
	if len(endpoints) != 1 || !hasName(endpoints[0]) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	name := hostOf(endpoints[0])
	ips, _ := multidial.Lookup(ctx, net.DefaultResolver, name)
	if !areSeveralHosts(ips) {
		return ""
	}
	return name
}

// examineMembers checks whether the cluster can lose a member, and how full it is.
func (d *Driver) examineMembers(ctx context.Context, l *checkup.List) {
	members, err := d.client.MemberList(ctx)
	if err != nil {
		l.NotChecked("members", err)
		return
	}
	voters, down := 0, 0
	var full float64
	for _, m := range members.Members {
		if m.IsLearner {
			continue
		}
		voters++
		s := d.status(ctx, m.ClientURLs)
		if s == nil {
			down++
		} else if s.DbSizeQuota > 0 {
			full = max(full, float64(s.DbSize)/float64(s.DbSizeQuota))
		}
	}
	switch {
	case down > 0:
		l.Warn("members", "bring them back",
			"%d of %d members do not respond: with more than %d the cluster grants no locks", down, voters, (voters-1)/2)
	case voters%2 == 0:
		l.Warn("members", "run an odd number of members",
			"there are %d members: one more than are needed to survive the loss of %d", voters, (voters-1)/2)
	default:
		l.Fine("members", "all %d members respond", voters)
	}
	if full > 0.8 {
		l.Warn("space", "compact and defragment, or raise --quota-backend-bytes",
			"%.0f%% of the space is in use: a full cluster grants no locks", full*100)
	}
}

// status returns a member's status, or nil if it does not respond.
func (d *Driver) status(ctx context.Context, urls []string) *clientv3.StatusResponse {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for _, u := range urls {
		if s, err := d.client.Status(ctx, u); err == nil {
			return s
		}
	}
	return nil
}
