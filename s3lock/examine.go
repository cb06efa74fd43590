package s3lock

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// Examine implements [driver.Examiner]. It changes no lock, but writes the probe objects under the path.
func (d *Driver) Examine(ctx context.Context, _ time.Duration) []driver.Finding {
	var l checkup.List
	s := d.store

	if _, err := d.Inspect(ctx, "pawl examine "+rand.Text()); err != nil {
		l.Fail("bucket", checkup.Remedy(err, "check the bucket, the credentials and the policy"), "%v", err)
		return l
	}
	l.Fine("bucket", "%s can be read", s.location())

	if err := s.probeWrites(ctx); err != nil {
		l.Fail("conditional writes", "locks do not work until this is corrected", "%v", err)
		return l
	}
	l.Fine("conditional writes", "the server enforces If-None-Match and If-Match, and with each rejects one of two concurrent writes")

	s.examineVersioning(ctx, &l)

	switch err := s.probeDeletes(ctx); {
	case errors.Is(err, errors.ErrUnsupported):
		l.Warn("conditional deletes", "upgrade the server, or use a bounded set of names", "%v", err)
	case errors.Is(err, driver.ErrDenied):
		l.Warn("conditional deletes", "allow s3:DeleteObject under the path", "unused records are not deleted: %v", err)
	case err != nil:
		l.Warn("conditional deletes", "run the check again", "cannot be checked: %v", err)
	default:
		l.Fine("conditional deletes", "the server enforces them, so unused records can be deleted")
	}

	return append(l, d.Findings(ctx)...)
}

// examineVersioning checks whether a replaced version stays.
func (s *store) examineVersioning(ctx context.Context, l *checkup.List) {
	var versioned bool
	err := records.ErrConflict
	for i := 0; i < 3 && errors.Is(err, records.ErrConflict); i++ { // Another process may write the same object.
		var o records.Object
		name := anyWriteProbe()
		o, err = s.getProbe(ctx, name)
		if err == nil {
			_, versioned, err = s.put(ctx, name, o.Version, probeData())
		}
	}
	if err != nil {
		l.NotChecked("versioning", err)
	} else if versioned {
		l.Warn("versioning", "add a lifecycle rule that expires noncurrent versions and delete markers under the path only; "+
			"put-bucket-lifecycle-configuration replaces all rules, so include the bucket's others",
			"the bucket is versioned: every acquisition, renewal and release leaves a version")
	}
}
