package server

import (
	"context"

	"github.com/pawl-lock/pawl/internal/drivers/checkup"
)

// This file has the check of pawl doctor on what a full server does to locks.

// examineEviction goes by the probes for what scripts do about the policy of a primary. info is empty if it is hidden.
func (s *Server) examineEviction(ctx context.Context, l *checkup.List, do node, info map[string]string, probeErr error) {
	const check = "eviction"
	e := evictionOf(info)
	if riskOf(e, s.backups()) == behindProxy && s.Cluster { // The nodes that were probed may evict nothing.
		s.probeAll(ctx)
	}

	switch why := riskOf(e, s.backups()); {
	case why == behindProxy && probeErr != nil:
		l.NotChecked(check, probeErr)
	case why != nil && e == evictionUnknown:
		l.Warn(check, why.remedy, "the server hides its maxmemory-policy, and %s: "+
			"if it evicts, a lock can have two holders, and a Once or a job can run twice", why.cause)
	case why != nil && s.opts.AllowRepeats:
		l.Warn(check, why.remedy, "a full server deletes locks and results, since %s: "+
			"a lock can have two holders, and a Once or a job can run twice", why.cause)
	case why != nil:
		l.Fail(check, why.remedy, "a full server deletes locks and results, since %s: "+
			"a lock can have two holders, and from the first eviction on, Once and jobs are refused", why.cause)
	case e == evictionUnknown:
		l.Fine(check, "new locks and results have backups, which a volatile-* policy does not evict; "+
			"not checked: maxmemory-policy, which the server hides, and which must not be allkeys-*")
	case e == evictsNothing && percentUsed(info, 0) > fullPercent:
		l.Warn(check, "raise maxmemory, or delete what is not needed",
			"%d%% of the memory is in use: a full server refuses locks", percentUsed(info, 0))
	case e == evictsNothing:
		l.Fine(check, "locks are not evicted")
	default:
		s.examineBackupMemory(ctx, l, do, info)
	}
}

// fullPercent is the share of maxmemory above which the check warns.
const fullPercent = 90

// percentUsed returns the share of maxmemory that is in use, apart from so many bytes.
func percentUsed(info map[string]string, apartFrom int64) int64 {
	limit := leadingNumber(info["maxmemory"])
	if limit == 0 {
		return 0
	}
	return (leadingNumber(info["used_memory"]) - apartFrom) * 100 / limit
}

// examineBackupMemory reports a cache that has little left to evict.
func (s *Server) examineBackupMemory(ctx context.Context, l *checkup.List, do node, info map[string]string) {
	fixed := percentUsed(info, 0)
	if fixed > fullPercent { // Otherwise the scan cannot change the result.
		backups, _ := do.findKeys(ctx, globs.Replace(s.indexKey)+":*")
		fixed = percentUsed(info, s.room(do, info, backups).Evictable)
	}

	if fixed > fullPercent {
		l.Warn("eviction", "raise maxmemory, or keep results for a shorter time", "about %d%% of the memory has backups and other "+
			"keys that cannot be evicted: a full server refuses locks, and the application's writes", fixed)
		return
	}
	l.Fine("eviction", "new locks and results have backups, which the server does not evict")
}
