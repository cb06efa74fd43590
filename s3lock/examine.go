package s3lock

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/checkup"
	"github.com/pawl-lock/pawl/internal/records"
)

// Examine implements driver.Examiner. It changes no lock, but writes the probe objects under the path.
func (d *Driver) Examine(ctx context.Context, _ time.Duration) []driver.Finding {
	var l checkup.List
	s := d.store
	if _, err := d.Inspect(ctx, "pawl examine "+rand.Text()); err != nil {
		l.Fail("bucket", "check the bucket, the credentials and the policy", "%v", err)
		return l
	}
	l.Fine("bucket", "%s can be read", s.location())
	if err := s.probeWrites(ctx); err != nil {
		l.Fail("conditional writes", "locks do not work until this is corrected", "%v", err)
		return l
	}
	s.examineUpdates(ctx, &l)
	switch err := s.probeDeletes(ctx); {
	case errors.Is(err, errors.ErrUnsupported):
		l.Warn("conditional deletes", "upgrade the server, or use a bounded set of names", "%v", err)
	case errors.Is(err, driver.ErrDenied):
		l.Warn("conditional deletes", "allow s3:DeleteObject", "unused records are not deleted: %v", err)
	case err != nil:
		l.Warn("conditional deletes", "run the check again", "cannot be checked: %v", err)
	default:
		l.Fine("conditional deletes", "the server enforces them, so unused records can be deleted")
	}
	return append(l, d.Findings(ctx)...)
}

// examineUpdates checks that a write with the current ETag succeeds, and whether the replaced version stays.
func (s *store) examineUpdates(ctx context.Context, l *checkup.List) {
	var versioned bool
	err := records.ErrConflict
	for i := 0; i < 3 && errors.Is(err, records.ErrConflict); i++ { // Another process may do the same.
		var o records.Object
		if o, err = s.get(ctx, writeProbe); err == nil {
			_, versioned, err = s.put(ctx, writeProbe, o.Version, probeData)
		}
	}
	if err != nil {
		l.Fail("conditional writes", "upgrade the server, or check for a proxy that changes the ETag",
			"a write with the current ETag fails, so no lock can be renewed or released: %v", err)
		return
	}
	l.Fine("conditional writes", "the server enforces If-None-Match and If-Match")
	if versioned {
		l.Warn("versioning", "add a lifecycle rule that expires noncurrent versions and delete markers under the path",
			"the bucket is versioned: every acquisition, renewal and release leaves a version")
	}
}
