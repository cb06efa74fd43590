package sqllock

// This file lists the shortcuts, and has the switch by which tests turn them off. docs/internals/sql.md has the figures
// of what each saves.

// shortcut is a way to do with less than [step.readApplyWrite] needs. None is necessary for exclusion: the conformance
// suite also runs without them, and a test shows what each one saves.
type shortcut uint16

const (
	cachedWrite       shortcut = 1 << iota // shortcut_cache.go: no read before the write of a row that is known
	fastAcquire                            // shortcut_fastpath.go: no read before the acquisition of a free name
	returnedRow                            // shortcut_conflict.go: no read after a conflict, on PostgreSQL
	handoverPrefix                         // shortcut_conflict.go: no conflict between a handover and the rest of the queue
	appendedWaiter                         // shortcut_join.go: no conflict between those who join a long queue
	soleRelease                            // shortcut_solerelease.go: a small statement for the release of a row's only hold
	renewalExtension                       // shortcut_conflict.go: no second conflict for a renewal
	rowWait                                // busy_rowwait.go, busy_reservation.go: no long series of conflicts for any request
	assumedLiveness                        // wait_heartbeat.go: no read of heartbeats before joining an active queue
	unflushedRelease                       // postgres.go: no wait for the disk after a release, on PostgreSQL
	mergedAcquisition                      // shortcut_fastpath.go: one statement for the acquisitions of several free mutexes
	mergeReady                             // shortcut_merge.go: one statement for requests that are ready at the same moment
)

// uses reports whether a shortcut is on. Only tests turn one off.
func (d *Driver) uses(s shortcut) bool { return d.disabled&s == 0 }
