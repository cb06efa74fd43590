package arguments

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/kubelock"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/s3lock"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func TestDrivers(t *testing.T)          { checkAll(t, driverCases) }
func TestDriversOnServers(t *testing.T) { checkAll(t, serverDriverCases) }

// keepOpen keeps a driver open until the end of the test.
func (c *caller) keepOpen(d io.Closer) {
	c.keep(d)
	c.Cleanup(func() { d.Close() })
}

func (c *caller) mustOpen(d io.Closer, err error) {
	c.Helper()
	c.must(err)
	c.keepOpen(d)
}

// emptyServer returns the URL of an HTTP server that responds as an empty bucket does.
func (c *caller) emptyServer() string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	}))
	c.Cleanup(server.Close)
	return server.URL
}

// A driver keeps its options even if its client is nil, so these cases need no backend. The constructors without a case
// share the code that copies with one that has a case.
var driverCases = cases{
	"etcdlock.New":          func(c *caller) { c.keepOpen(etcdlock.New(nil, temporaryFields[etcdlock.Options](c))) },
	"redislock.New":         func(c *caller) { c.keepOpen(redislock.New(nil, temporaryFields[redislock.Options](c))) },
	"redislock/goredis.New": func(c *caller) { c.keepOpen(goredis.New(nil, temporaryFields[goredis.Options](c))) },
	"redislock/plain.New": func(c *caller) {
		c.keepOpen(plain.New(nil, &plain.Options{Prefix: c.temporary("tenant")}))
		c.keepOpen(plain.New(nil, temporaryFields[plain.Options](c)))
	},
	"filelock.Open": func(c *caller) {
		dir := filepath.Join(c.TempDir(), "locks")
		c.mustOpen(filelock.Open(c.temporary(dir), &filelock.Options{ReadOnly: true}))
		c.mustOpen(filelock.Open(c.temporary(dir), temporaryFields[filelock.Options](c)))
	},
	"kubelock.New": func(c *caller) {
		options := temporaryFields[kubelock.Options](c)
		options.Namespace = c.temporary("tenant")
		c.mustOpen(kubelock.New(new(http.Client), c.temporary(c.emptyServer()), *options))
	},
	"s3lock.New": func(c *caller) {
		c.keepOpen(s3lock.New(nil, c.temporary("bucket"), temporaryFields[s3lock.Options](c)))
	},
	"s3lock.Open": func(c *caller) {
		url := "s3://key:secret@bucket/locks?region=eu-west-1&path_style=true&endpoint=" + c.emptyServer()
		c.mustOpen(s3lock.Open(c.ctx, c.temporary(url), &s3lock.Options{Prefix: c.temporary("tenant")}))
	},
	"sqllock.New": func(c *caller) {
		c.keepOpen(sqllock.New(c.sqlite(), sqllock.SQLite, temporaryFields[sqllock.Options](c)))
	},
	"sqllock.Open": func(c *caller) {
		file := filepath.Join(c.TempDir(), "locks.db")
		c.mustOpen(sqllock.Open(c.ctx, c.temporary("sqlite:"+file), nil))
	},
	"sqllock.OpenExisting": func(c *caller) { // It does not connect.
		address := strings.TrimPrefix(c.emptyServer(), "http://")
		c.mustOpen(sqllock.OpenExisting(c.temporary("postgres://user:secret@"+address+"/tenant"), nil))
		c.mustOpen(sqllock.OpenExisting(c.temporary("mysql://user:secret@"+address+"/tenant"), nil))
	},
	"sqllock/tables.New": func(c *caller) {
		c.keepOpen(tables.New(c.sqlite(), sqllock.SQLite, temporaryFields[tables.Plain](c)))
		c.keepOpen(tables.New(c.sqlite(), sqllock.SQLite, temporaryFields[tables.ShedLock](c)))
	},
}

var serverDriverCases = cases{
	"redislock.Open": func(c *caller) {
		c.mustOpen(redislock.Open(c.ctx, c.temporary(redistest.Start(c.T).URL), temporaryFields[redislock.Options](c)))
	},
	"redislock/plain.Open": func(c *caller) {
		url := redistest.Start(c.T).URL
		c.mustOpen(plain.Open(c.ctx, c.temporary(url), &plain.Options{Prefix: c.temporary("tenant")}))
		c.mustOpen(plain.Open(c.ctx, c.temporary(url), &plain.Options{SpringRegistry: c.temporary("tenant")}))
	},
	"zklock.Open": func(c *caller) {
		options := temporaryFields[zklock.Options](c)
		options.ACL = []zk.ACL{{Perms: zk.PermAll, Scheme: c.temporary("world"), ID: c.temporary("anyone")}}
		url := "zk://" + zktest.Start(c.T, zktest.Config{}).Addr + "/tenant"
		c.mustOpen(zklock.Open(c.ctx, c.temporary(url), options))
	},
}
