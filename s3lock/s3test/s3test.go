//go:build unix

// Package s3test starts a SeaweedFS server with its S3 gateway on the loopback, for tests. The program weed must be in
// $PAWL_SERVERS/seaweedfs/bin, by default under ~/.cache/pawl/servers.
//
// Its clients and URLs have static credentials and the server's address, and take nothing from the environment.
package s3test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

const (
	Bucket = "deploy"                // exists on every server
	Admin  = "admin"                 // the access key ID that may do everything
	Secret = "s3test-secret-hunter2" // the secret key of every user
	Region = "us-east-1"
)

// Options configure a server.
type Options struct {
	// Users maps the access key IDs of further users to their IAM policies, in JSON.
	Users map[string]string
}

// Server is one process of SeaweedFS. Its methods are not safe for concurrent use, except URL and the requests.
type Server struct {
	Addr string // of the S3 gateway

	t       testing.TB
	dir     string
	command []string
	process *testkit.Process
	admin   *s3.Client
}

// Start starts a server and waits until it stores objects. The server ends with the test.
func Start(t testing.TB, opts Options) *Server {
	t.Helper()
	home, _ := os.UserHomeDir()
	servers := cmp.Or(os.Getenv("PAWL_SERVERS"), filepath.Join(home, ".cache", "pawl", "servers"))
	prefix := filepath.Join(servers, "seaweedfs")
	weed := filepath.Join(prefix, "bin", "weed")
	if _, err := os.Stat(weed); err != nil {
		t.Fatalf("s3test: %v: put SeaweedFS's program weed there, or install it with "+
			"\"micromamba create -c conda-forge -p %s seaweedfs=4.18\". PAWL_SERVERS selects another directory", err, prefix)
	}
	dir, err := os.MkdirTemp("", "pawl-s3-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &Server{t: t, dir: dir, command: []string{weed, "-logtostderr=true", "server", "-dir=data",
		"-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=256", "-volume.max=32", "-volume.minFreeSpace=0",
		"-s3", "-s3.config=users.json", "-s3.port.iceberg=0", "-s3.iam=false",
		"-s3.localSocket=" + filepath.Join(dir, "s3.sock"), "-filer.localSocket=" + filepath.Join(dir, "filer.sock")}}
	for _, service := range []string{"master", "volume", "filer", "s3"} {
		addrs, err := testkit.FreeAddrs(2)
		if err != nil {
			t.Fatal(err)
		}
		s.command = append(s.command, "-"+service+".port="+port(addrs[0]), "-"+service+".port.grpc="+port(addrs[1]))
		s.Addr = addrs[0] // the last one stays
		// No flag moves these sockets, and a killed server leaves them behind.
		t.Cleanup(func() { os.Remove("/tmp/seaweedfs-" + service + "-grpc-" + port(addrs[1]) + ".sock") })
	}
	if err := os.WriteFile(filepath.Join(dir, "users.json"), users(opts.Users), 0o600); err != nil {
		t.Fatal(err)
	}
	s.admin = Client(t, s.Addr, Admin, Secret)
	t.Cleanup(s.Kill)
	s.Restart()
	return s
}

func port(addr string) string {
	_, p, _ := net.SplitHostPort(addr)
	return p
}

// users returns the gateway's configuration file.
func users(policies map[string]string) []byte {
	type object = map[string]any
	keys := func(id string) []object { return []object{{"accessKey": id, "secretKey": Secret}} }
	identities := []object{{"name": Admin, "credentials": keys(Admin), "actions": []string{"Admin"}}}
	documents := []object{}
	for id, policy := range policies {
		identities = append(identities, object{"name": id, "credentials": keys(id), "policyNames": []string{id}})
		documents = append(documents, object{"name": id, "content": policy})
	}
	text, _ := json.Marshal(object{"identities": identities, "policies": documents})
	return text
}

// Client returns a client of the gateway, or of a proxy, at addr.
func Client(t testing.TB, addr, keyID, secret string) *s3.Client {
	transport := &http.Transport{MaxIdleConnsPerHost: 32}
	t.Cleanup(transport.CloseIdleConnections)
	return s3.New(s3.Options{
		BaseEndpoint: new("http://" + addr), UsePathStyle: true, Region: Region,
		HTTPClient: &http.Client{Transport: transport},
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: keyID, SecretAccessKey: secret}, nil
		}),
	})
}

// URL returns the URL of a path in Bucket for s3lock.Open, with the credentials of Admin.
func (s *Server) URL(path string) string {
	return "s3://" + Admin + ":" + Secret + "@" + Bucket + "/" + path + "?endpoint=http://" + s.Addr
}

// Restart kills the server if it runs, starts it with its data, and waits until it stores objects.
func (s *Server) Restart() {
	s.t.Helper()
	s.Kill()
	if err := os.MkdirAll(s.DataDir(), 0o700); err != nil {
		s.t.Fatal(err)
	}
	cmd := exec.Command(s.command[0], s.command[1:]...)
	cmd.Dir = s.dir
	// It inherits no variables, because it would take credentials from AWS_*.
	cmd.Env = []string{"HOME=" + s.dir, "GOGC=400", "WEED_MASTER_VOLUME_GROWTH_COPY_1=1"}
	var err error
	if s.process, err = testkit.Start(cmd, filepath.Join(s.dir, "log")); err == nil {
		err = s.process.Await(s.ready)
	}
	if err != nil {
		s.t.Fatalf("SeaweedFS does not start: %v", err)
	}
}

// ready creates the bucket if it is missing, and writes twice: for 15 s after its start, the master holds back every
// write but the one that creates its first volume.
func (s *Server) ready() error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	noRetries := func(o *s3.Options) { o.Retryer = aws.NopRetryer{} }
	_, createErr := s.admin.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: new(Bucket)}, noRetries)
	for range 2 {
		in := &s3.PutObjectInput{Bucket: new(Bucket), Key: new("ready"), Body: strings.NewReader("ready")}
		if _, err := s.admin.PutObject(ctx, in, noRetries); err != nil {
			time.Sleep(100 * time.Millisecond)
			return errors.Join(createErr, err)
		}
	}
	return nil
}

// Kill ends the server with SIGKILL.
func (s *Server) Kill() {
	if s.process == nil {
		return
	}
	s.process.Kill()
	s.process = nil
}

// Stop pauses the server until Cont: it accepts connections and does not respond.
func (s *Server) Stop() {
	if err := s.process.Stop(); err != nil {
		s.t.Fatal(err)
	}
}

// Cont resumes a paused server.
func (s *Server) Cont() { s.process.Cont() }

// DataDir returns the directory that has all the server's data.
func (s *Server) DataDir() string { return filepath.Join(s.dir, "data") }

// Output returns the server's log.
func (s *Server) Output() string {
	text, _ := os.ReadFile(filepath.Join(s.dir, "log"))
	return string(text)
}

// Keys returns the keys in Bucket that begin with prefix.
func (s *Server) Keys(t testing.TB, prefix string) (keys []string) {
	t.Helper()
	pages := s3.NewListObjectsV2Paginator(s.admin, &s3.ListObjectsV2Input{Bucket: new(Bucket), Prefix: &prefix})
	for pages.HasMorePages() {
		page, err := pages.NextPage(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range page.Contents {
			keys = append(keys, *o.Key)
		}
	}
	return keys
}

// Delete deletes the objects in Bucket whose keys begin with prefix, as an operator might.
func (s *Server) Delete(t testing.TB, prefix string) {
	t.Helper()
	for _, key := range s.Keys(t, prefix) {
		if _, err := s.admin.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new(Bucket), Key: &key}); err != nil {
			t.Fatal(err)
		}
	}
}
