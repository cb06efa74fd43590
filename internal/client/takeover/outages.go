package takeover

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Outages measures for how long a backend has failed all acquisitions and renewals of one client. The zero value has seen
// no outage. It is not safe for concurrent use.
type Outages struct {
	respondedAt driver.Instant // the last response
	since       driver.Instant // the start of the current outage; 0 if there is none
	failedAt    driver.Instant // the last failure of the current outage

	ended []endedOutage // each is shorter and more recent than those before it
}

type endedOutage struct {
	length time.Duration
	until  time.Time // the end of its takeoverDelay
}

// OnFailure notes that a request has failed, or has had no response by the time that its caller left.
func (o *Outages) OnFailure(sent driver.Instant) {
	if !o.continues(sent) {
		o.since = max(sent, o.respondedAt)
	}
	o.failedAt = driver.Now()
}

// continues reports whether a request that was sent at the given time belongs to the current outage.
func (o *Outages) continues(sent driver.Instant) bool {
	return o.since != 0 && sent.Sub(o.failedAt) <= outageMemory
}

// OnResponse ends the current outage. The caller has been waiting for this response since the given time.
//
// The time in which nobody was waiting is left out. After failures from 0 s to 8 s, a request at 20 s that takes 1 s ends an
// outage of 9 s.
func (o *Outages) OnResponse(waitingSince driver.Instant) {
	now := driver.Now()
	length := now.Sub(waitingSince)
	if o.continues(waitingSince) {
		length += max(min(o.failedAt, waitingSince).Sub(o.since), 0)
	}
	o.respondedAt, o.since = now, 0
	if length < minOutage {
		return
	}

	o.ended = slices.DeleteFunc(o.ended, func(e endedOutage) bool { return e.length <= length || time.Until(e.until) <= 0 })
	o.ended = append(o.ended, endedOutage{length: length, until: time.Now().Add(takeoverDelay)})
}

// minOutage is the length below which nothing counts as an outage, whatever the TTL. It may be the latency of a request.
const minOutage = time.Second

// Time returns from when a Once with the given TTL may run its function, whatever its name. That is takeoverDelay after the
// last outage in which a hold can have expired, and the zero time if there was none.
//
// Half of the TTL is enough for that. With a TTL of 30 s, a hold has 20 s left when its renewal is due, and its client may
// need 5 s to notice that the backend is back.
func (o *Outages) Time(ttl time.Duration) time.Time {
	for _, e := range slices.Backward(o.ended) {
		if e.length >= ttl/2 {
			return e.until
		}
	}
	return time.Time{}
}
