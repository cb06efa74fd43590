package sqllock

// shortcut is a way to do with less than [step.readApplyWrite] needs. None is necessary for exclusion: the conformance
// suite also runs without them, and a test shows what each one saves.
type shortcut uint16

const (
	cachedWrite      shortcut = 1 << iota // cachedwrite.go: no read before the write of a row that is known
	fastAcquire                           // fastpath.go: no read before the acquisition of a free name
	returnedRow                           // returnedrow.go: no read after a conflict, on PostgreSQL
	handoverPrefix                        // handover.go: no conflict between a handover and new waiters
	soleRelease                           // solerelease.go: a small statement for the release of a row's only hold
	renewalExtension                      // extension.go: no second conflict for a renewal
	assumedLiveness                       // liveness.go: no read of heartbeats before joining an active queue
	unflushedRelease                      // unflushed.go: no wait for the disk after a release, on PostgreSQL
	reacquisition                         // reacquire.go: no upsert for a mutex that this driver has just released
	mergeReady                            // merge.go: one statement for requests that are ready at the same moment
)

// uses reports whether a shortcut is on. Only tests turn one off.
func (d *Driver) uses(s shortcut) bool { return d.disabled&s == 0 }
