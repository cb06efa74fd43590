package server

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file manages the keys of receipts. A release that is sent twice finds no hold the second time. Its receipt tells
// it whether the first copy ended the hold, or the hold had been lost.

// For how long lua/lib/receipt.lua keeps a receipt, and how many bytes of those of one name.
const receiptTTL, maxReceipts = 10 * time.Second, 4000

// receipts hands out lanes. A lane is the key of a receipt on a single server, and belongs to one request
// across all its attempts. So a driver has only as many such keys as it has releases in flight.
type receipts struct {
	mu    sync.Mutex
	free  []string
	lanes int
}

func (s *Server) acquireLane() (lane string) {
	r := &s.receipts
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.free); n > 0 {
		lane, r.free = r.free[n-1], r.free[:n-1]
		return lane
	}
	r.lanes++
	return s.opts.Prefix + "released:" + s.id + strconv.Itoa(r.lanes)
}

func (r *receipts) releaseLane(lane string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.free = append(r.free, lane)
}

// deleteReceipts deletes the receipts on a single server. They would expire soon in any case.
func (s *Server) deleteReceipts() {
	s.receipts.mu.Lock()
	keys := slices.Clone(s.receipts.free)
	s.receipts.mu.Unlock()
	if len(keys) > 0 && s.topology.mode() == single {
		s.Do(context.Background(), Request{Timeout: 250 * time.Millisecond, Keys: keys, Args: []string{"DEL"}})
	}
}

// Receipt says where a release with an unknown outcome has recorded what it did.
type Receipt struct {
	key, id string
	index   int // among the releases of its script
	sent    driver.Instant
}

// Applied reads a receipt, and reports whether the release found its hold. known is false if the receipt cannot be
// read, or may have expired.
func (s *Server) Applied(ctx context.Context, r *Receipt) (applied, known bool) {
	reply, err := s.Read(ctx, "GET", r.key)
	_, rest, found := strings.Cut(reply.String(), r.id+" ")
	digits, _, _ := strings.Cut(rest, ";")
	// A receipt has one digit for each release of its script, or none if all found their holds.
	endedHold := digits == "" || (r.index < len(digits) && digits[r.index] == '1')
	applied = found && endedHold
	// A missing receipt proves something only if it can have been neither displaced nor expired.
	complete := err == nil && len(reply.String()) < maxReceipts && driver.Now().Sub(r.sent) < receiptTTL
	return applied, found || complete
}
