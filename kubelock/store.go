package kubelock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/task"
)

const (
	pageSize     = 100
	watchTimeout = 5 * time.Minute // on average
)

// store is a records.Store and a records.Watcher on Leases.
type store struct{ *api }

func (s store) lease(ctx context.Context, method, path string, body object) (records.Object, error) {
	var l lease
	now, err := s.call(ctx, method, s.leases+path, body, &l)
	if err == nil && l.Metadata.ResourceVersion == "" {
		err = errors.New("kubelock: the response is not a Lease: check the API server's URL")
	}
	return l.asRecord(now), err
}

// Get reads without a resourceVersion, which Kubernetes defines as a consistent read.
func (s store) Get(ctx context.Context, key string) (records.Object, error) {
	o, err := s.lease(ctx, http.MethodGet, "/"+key, nil)
	if status, ok := errors.AsType[*statusError](err); ok && status.leaseMissing() {
		return records.Object{Now: status.date}, nil
	}
	return o, err
}

// Put uses a merge patch. It keeps what others have put on the Lease, and unlike an update it never creates a deleted
// Lease again.
func (s store) Put(ctx context.Context, key string, old records.Object, data []byte,
	summary *records.Summary) (records.Object, error) {
	annotations, labels := object{recordKey: string(data)}, object{usedLabel: "true"}
	metadata := object{"annotations": annotations, "labels": labels}
	body := object{"metadata": metadata}
	if summary == nil && old.Version == "" {
		summary = &records.Summary{}
	}
	if summary != nil {
		spec, _ := old.Native.(leaseSpec)
		body["spec"] = nextSpec(spec, summary, annotations)
	}
	if old.Version == "" {
		if err := s.checkPatch(ctx, key); err != nil {
			return records.Object{}, err
		}
		metadata["name"], labels[managedByLabel] = key, "pawl"
		return s.lease(ctx, http.MethodPost, "", body)
	}
	metadata["resourceVersion"] = old.Version
	return s.lease(ctx, http.MethodPatch, "/"+key, body)
}

// checkPatch fails if the client could create a Lease but not renew or release it, as with the Role of client-go. The
// server authorizes a request before it looks for the Lease. One success is enough for a driver.
func (s store) checkPatch(ctx context.Context, key string) error {
	if s.mayPatch.Load() {
		return nil
	}
	_, err := s.call(ctx, http.MethodPatch, s.leases+"/"+key+"?dryRun=All", object{}, &struct{}{})
	throttled, _ := errors.AsType[*records.ThrottledError](err)
	switch {
	case err == nil, errors.Is(err, records.ErrConflict):
		s.mayPatch.Store(true)
		return nil
	case throttled != nil:
		return &records.ThrottledError{RetryAfter: throttled.RetryAfter, Err: throttled.Err}
	case driver.Certain(err):
		return err
	}
	return fmt.Errorf("%w (%w)", err, driver.ErrNotDone)
}

func (s store) Delete(ctx context.Context, key string, old records.Object) error {
	options := object{"preconditions": object{"resourceVersion": old.Version}}
	_, err := s.call(ctx, http.MethodDelete, s.leases+"/"+key, options, &struct{}{})
	return err
}

func (s store) List(ctx context.Context, _ string) iter.Seq2[records.Entry, error] {
	return func(yield func(records.Entry, error) bool) {
		for next := ""; ; {
			var page struct {
				Metadata struct{ Continue string }
				Items    []lease
			}
			var now time.Time
			query := url.Values{"labelSelector": {usedLabel}, "limit": {fmt.Sprint(pageSize)}, "continue": {next}}
			err := records.RetryThrottled(ctx, func(ctx context.Context) (err error) {
				now, err = s.call(ctx, http.MethodGet, s.leases+"?"+query.Encode(), nil, &page)
				return err
			})
			if status, ok := errors.AsType[*statusError](err); ok && status.code == http.StatusGone &&
				next != "" && status.Metadata.Continue != next {
				next = status.Metadata.Continue // The snapshot has expired. This token continues in a newer one.
				continue
			} else if err != nil {
				yield(records.Entry{}, err)
				return
			}
			callctx.ReportProgress(ctx)

			for _, l := range page.Items {
				if !yield(records.Entry{Key: l.Metadata.Name, Object: l.asRecord(now)}, nil) {
					return
				}
			}

			next = page.Metadata.Continue
			if next == "" {
				return
			}
		}
	}
}

// Watch starts at resourceVersion 0: with the version in the server's cache, which may be a little old but never too
// old to resume from. Without a resourceVersion, the server waits until its cache has reached etcd's latest revision.
// On an etcd that sends no progress notifications, that times out unless a Lease was the last object written.
func (s store) Watch(ctx context.Context, key string, observe func(records.Object)) error {
	timeout := task.Jitter(watchTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout+10*time.Second)
	defer cancel()

	query := url.Values{"watch": {"true"}, "fieldSelector": {"metadata.name=" + key}, "resourceVersion": {"0"},
		"timeoutSeconds": {fmt.Sprint(int(timeout.Seconds()))}}
	res, err := s.open(ctx, http.MethodGet, s.leases+"?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	defer res.Body.Close()

	// A missing Lease has no first event. Reporting it wrongly only causes a read.
	reported := make(chan struct{})
	missing := time.AfterFunc(time.Second, func() { observe(records.Object{}); close(reported) })
	for events := json.NewDecoder(res.Body); ; missing = nil {
		var event struct {
			Type   string
			Object lease
		}
		err := events.Decode(&event)
		if missing != nil && !missing.Stop() {
			<-reported
		}

		switch {
		case err != nil:
			return err
		case event.Type == "ADDED", event.Type == "MODIFIED":
			observe(event.Object.asRecord(time.Time{}))
		case event.Type == "DELETED":
			observe(records.Object{})
		default:
			return fmt.Errorf("kubelock: the watch ended with an event of type %q", event.Type)
		}
	}
}
