package s3lock

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"unicode"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// The object of a record is path/key.pawl. This layout is part of the stored format.
const (
	defaultPath = "pawl"
	suffix      = ".pawl" // keeps records apart from other objects under the path
)

const (
	maxPath   = 800     // leaves room for the longest record key within S3's 1,024 bytes
	maxObject = 4 << 20 // bounds the memory for reading an object that is not a record
)

// store implements records.Store on a bucket.
type store struct {
	client *s3.Client
	bucket string
	dir    string // the key prefix, with its final slash
	bad    error  // why the arguments can never work

	encryption, kmsKeyID string // see Options

	unquotedETags    atomic.Bool // the probe has shown that the server wants If-Match without quotes
	needsMD5         atomic.Bool // the server has rejected a write for the lack of a checksum
	hasVersions      atomic.Bool // a write has shown that the bucket is versioned, or once was
	hadCredentials   atomic.Bool // the client has signed a request
	reached          atomic.Bool // a response has shown that the endpoint and the region are correct
	notAtomic        atomic.Bool // the server has applied two concurrent writes of a probe
	createsNotAtomic atomic.Bool // it has applied two concurrent creates
	writes, deletes  probe
	idle             idleGuard
	life             *driverkit.Lifetime // of the probes
}

var (
	_ records.TwoStepDeleter = (*store)(nil)
	_ records.Seeker         = (*store)(nil)
)

func newStore(client *s3.Client, bucket string, o Options) *store {
	path := cmp.Or(strings.Trim(o.Path, "/"), defaultPath)
	s := &store{client: client, bucket: bucket, dir: path + "/", encryption: o.Encryption, kmsKeyID: o.KMSKeyID,
		life: driverkit.NewLifetime(context.Background())}
	s.writes.init(s.life, s.probeWrites)
	s.deletes.init(s.life, s.probeDeletes)
	switch {
	case client == nil:
		s.bad = invalid("the client is nil")
	case bucket == "":
		s.bad = invalid("the name of the bucket is empty")
	case strings.Contains(bucket, "/") && !strings.HasPrefix(bucket, "arn:"):
		s.bad = invalid("the name of the bucket contains a slash: pass only the name, and the rest as Options.Path")
	default:
		s.bad = cmp.Or(checkPath(path), checkEncryption(o))
	}
	return s
}

// checkPath checks a path without its outer slashes.
func checkPath(path string) error {
	// Servers and proxies disagree on whether such segments are normalized, so they could name two objects.
	ambiguous := func(segment string) bool { return segment == "" || segment == "." || segment == ".." }
	switch {
	case len(path) > maxPath:
		return invalid("the path has %d bytes; the limit is %d", len(path), maxPath)
	case !utf8.ValidString(path) || strings.ContainsFunc(path, unicode.IsControl):
		return invalid("the path must be UTF-8 without control characters")
	case path != "" && slices.ContainsFunc(strings.Split(path, "/"), ambiguous):
		return invalid(`the path must not have a segment that is empty, "." or ".."`)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("s3lock: %w: %s", driver.ErrInvalid, fmt.Sprintf(format, args...))
}

// location names the objects in messages.
func (s *store) location() string { return "s3://" + s.bucket + "/" + s.dir }

func (s *store) Get(ctx context.Context, key string) (records.Object, error) {
	return s.get(ctx, key+suffix)
}

func (s *store) Put(ctx context.Context, key string, old records.Object, data []byte,
	_ *records.Summary) (records.Object, error) {
	if err := s.writes.require(ctx); err != nil {
		return records.Object{}, err
	}
	o, _, err := s.put(ctx, key+suffix, old.Version, data)
	if old.Version == "" && errors.Is(err, records.ErrConflict) && !errors.Is(err, errConcurrent) {
		return o, s.explainRefusedCreate(ctx, key+suffix)
	}
	return o, err
}

// PrepareDelete implements records.TwoStepDeleter. versitygw, for one, checks the condition and then removes a file
// without excluding writes. That window is too short for a probe to find.
func (s *store) PrepareDelete(ctx context.Context) error { return s.deletes.require(ctx) }

func (s *store) Delete(ctx context.Context, key string, old records.Object) error {
	if err := s.deletes.require(ctx); err != nil {
		return err
	}
	return s.delete(ctx, key+suffix, old.Version)
}

// List leaves out other objects, and the records of longer paths.
func (s *store) List(ctx context.Context, keyPrefix string) iter.Seq2[records.Entry, error] {
	return s.ListAfter(ctx, keyPrefix, "")
}

// ListAfter lists all keys if after is empty. Otherwise it fails on a directory bucket, whose keys have no order.
func (s *store) ListAfter(ctx context.Context, keyPrefix, after string) iter.Seq2[records.Entry, error] {
	return func(yield func(records.Entry, error) bool) {
		in := &s3.ListObjectsV2Input{Bucket: &s.bucket, Prefix: new(s.dir + keyPrefix), Delimiter: new("/")}
		if after != "" {
			in.StartAfter = new(s.dir + after)
		}

		for {
			var page *s3.ListObjectsV2Output
			err := records.RetryThrottled(ctx, func(ctx context.Context) error {
				_, err := s.send(ctx, opList, func(option func(*s3.Options)) (err error) {
					page, err = s.client.ListObjectsV2(ctx, in, option)
					return err
				})
				return err
			})
			if errors.Is(err, driver.ErrInvalid) && *in.Prefix != s.dir && in.ContinuationToken == nil {
				in.Prefix = &s.dir // A directory bucket lists only prefixes that end with a slash.
				continue
			}
			if err != nil {
				yield(records.Entry{}, err)
				return
			}
			callctx.ReportProgress(ctx)

			for _, o := range page.Contents {
				key, isRecord := strings.CutSuffix(strings.TrimPrefix(aws.ToString(o.Key), s.dir), suffix)
				entry := records.Entry{Key: key, Modified: aws.ToTime(o.LastModified), Version: aws.ToString(o.ETag)}
				if isRecord && strings.HasPrefix(key, keyPrefix) && !yield(entry, nil) {
					return
				}
			}

			if !aws.ToBool(page.IsTruncated) {
				return
			}
			if next := aws.ToString(page.NextContinuationToken); next == "" || next == aws.ToString(in.ContinuationToken) {
				yield(records.Entry{}, errors.New("s3lock: the server truncated a list and gave no way to continue it"))
				return
			}
			in.ContinuationToken = page.NextContinuationToken
		}
	}
}

// get reads the object with the given name under the path.
func (s *store) get(ctx context.Context, name string) (records.Object, error) {
	var out *s3.GetObjectOutput
	x, err := s.send(ctx, opGet, func(option func(*s3.Options)) (err error) {
		out, err = s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.bucket, Key: new(s.dir + name)}, option)
		return err
	})
	if err != nil && !errors.Is(err, errNoSuchKey) {
		return records.Object{}, err
	}

	o := records.Object{Now: x.date()}
	if err == nil {
		defer out.Body.Close()
		o.Data, err = io.ReadAll(io.LimitReader(out.Body, maxObject+1))
		if err != nil {
			return records.Object{}, fmt.Errorf("s3lock: %w: reading an object: %w", driver.ErrNotDone, err)
		}
		if len(o.Data) > maxObject {
			return records.Object{}, fmt.Errorf("s3lock: %w: %s%s is too large: move it, or choose another path",
				records.ErrNotARecord, s.location(), name)
		}

		o.Version = aws.ToString(out.ETag)
		if o.Version == "" {
			return records.Object{}, invalid("the server sends no ETag: check whether a proxy removes that header")
		}
	}

	if o.Now.IsZero() {
		return records.Object{}, invalid("the server sends no Date: check whether a proxy removes that header")
	}
	return o, nil
}

// put writes an object if it has the given ETag or, if that is empty, does not exist. versioned reports whether the
// bucket keeps the replaced versions.
func (s *store) put(ctx context.Context, name, etag string, data []byte,
	options ...func(*s3.Options)) (o records.Object, versioned bool, err error) {
	var out *s3.PutObjectOutput
	x, err := s.send(ctx, opPut, func(option func(*s3.Options)) (err error) {
		in := &s3.PutObjectInput{Bucket: &s.bucket, Key: new(s.dir + name), Body: bytes.NewReader(data),
			ContentType: new("application/json"), CacheControl: new("no-store"), IfMatch: s.ifMatch(etag)}
		if etag == "" {
			in.IfMatch, in.IfNoneMatch = nil, new("*")
		}
		s.addRequiredHeaders(in, data)
		out, err = s.client.PutObject(ctx, in, append(options, option)...)
		return err
	})
	if err != nil {
		return o, false, err
	}
	if aws.ToString(out.ETag) == "" {
		return o, false, errors.New("s3lock: the server confirmed a write without an ETag")
	}

	id := aws.ToString(out.VersionId)
	if id != "" {
		s.hasVersions.Store(true)
	}
	return records.Object{Data: data, Version: *out.ETag, Now: x.date()}, id != "" && id != "null", nil
}

// delete removes an object if it has the given ETag.
func (s *store) delete(ctx context.Context, name, etag string) error {
	if etag == "" { // The request would have no condition.
		return records.ErrConflict
	}
	return s.deleteIf(ctx, name, s.ifMatch(etag))
}

// deleteIf is delete, without a condition if etag is nil.
func (s *store) deleteIf(ctx context.Context, name string, etag *string) error {
	_, err := s.send(ctx, opDelete, func(option func(*s3.Options)) error {
		in := &s3.DeleteObjectInput{Bucket: &s.bucket, Key: new(s.dir + name), IfMatch: etag}
		_, err := s.client.DeleteObject(ctx, in, option)
		return err
	})
	return err
}
