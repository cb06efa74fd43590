// Package reentry lets a nested pawl run join the lock of an outer one, instead of waiting for it forever.
//
// The holder creates an [Offer]: a file, readable only by its user, that says until when the lease is valid. The
// environment of its command names the file. A nested run opens it as a [Joiner] and locks it with flock(2), shared for
// readers and exclusive for all others. So joiners exclude each other as they would in the backend, the holder can tell
// when the last of them has ended, and a killed process leaves no lock behind.
//
// The environment alone proves nothing: it outlives the lock, and by then another user may have created a file of that
// name. So the command also inherits a descriptor of the file and the read end of a pipe, and only a process that has
// both can join. The pipe also reports the holder's death. This protects against accidents and other users, not against
// the holder's own user, who could run the command without any lock.
//
// Joiners need not send requests to the backend. The holder renews the lease and writes the new deadline; if it stops, the
// last deadline passes before the backend can grant the lock to another. So this works with every backend, and the file
// contains no secret.
package reentry

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Variable is the environment variable that lists the offers of all outer runs, the innermost first.
const Variable = "PAWL_JOIN"

// Info describes an offered lock. It does not change.
type Info struct {
	Mode  string `json:"mode"`  // as pawl run names the kinds
	Hold  string `json:"hold"`  // the hold's ID
	Token int64  `json:"token"` // 0: none
	TTL   int64  `json:"ttl_ms"`

	// Fingerprint tells apart backends that are spelled in the same way. It is empty if the spelling is enough.
	Fingerprint string `json:"fingerprint,omitempty"`

	// The inode numbers of the offer file and of the holder's pipe.
	Inode uint64 `json:"inode,omitempty"`
	Pipe  uint64 `json:"pipe,omitempty"`
}

var (
	// ErrEnded means that the offered lock is no longer held.
	ErrEnded = errors.New("the lock that this command runs under has ended")
	// ErrUnproven means that no inherited descriptor shows the offer to be that of an outer run.
	ErrUnproven = errors.New("the descriptors that prove that this command runs under the lock were not inherited")
	// ErrNoFile means that an outer run holds the lock, but could not offer it.
	ErrNoFile = errors.New("the outer run could not create a temporary file")
)

// An entry of Variable has one of these prefixes before its key.
const (
	prefix       = "pawl-run-"
	noFilePrefix = "pawl-no-file-"
)

// key identifies a lock and its backend. It is part of the file's name, so that an offer is recognized even after its
// file is gone.
func key(backend, name string) string {
	sum := sha256.Sum256([]byte(backend + "\x00" + name))
	return hex.EncodeToString(sum[:12])
}

// Offer is a lock that others may join. It is safe for concurrent use.
type Offer struct {
	path string
	pipe [2]*os.File // the command inherits the read end, which reports end-of-file once this process has gone

	mu    sync.Mutex
	f     *os.File
	until int64
}

// New offers the lock name of backend until an instant of a clock that all processes of the machine share. Close ends
// it.
func New(backend, name string, f Info, until int64) (*Offer, error) {
	if !supported {
		return nil, errors.ErrUnsupported
	}
	if strings.ContainsRune(os.TempDir(), os.PathListSeparator) {
		return nil, fmt.Errorf("the path of the directory for temporary files has a %q in it", os.PathListSeparator)
	}
	file, err := createTemp(prefix + key(backend, name) + "-*")
	if err != nil {
		return nil, err
	}
	o := &Offer{path: file.Name(), f: file, until: until}
	o.pipe[0], o.pipe[1], err = os.Pipe()
	if err == nil {
		f.Inode, f.Pipe = inode(int(file.Fd())), inode(int(o.pipe[0].Fd()))
		text, _ := json.Marshal(f) // cannot fail
		_, err = file.Write(append(stamp(until), text...))
	}
	if err != nil {
		o.Close()
		return nil, err
	}
	return o, nil
}

// createTemp falls back to /dev/shm, which is writable in a container with a read-only file system.
func createTemp(pattern string) (*os.File, error) {
	file, err := os.CreateTemp("", pattern)
	if err == nil {
		return file, nil
	}
	file, fallbackErr := os.CreateTemp("/dev/shm", pattern)
	if fallbackErr != nil {
		return nil, err
	}
	return file, nil
}

// stamp encodes the deadline twice, so that a reader can detect a torn read.
func stamp(until int64) []byte { return fmt.Appendf(nil, "%020d %020d\n", until, until) }

var stampSize = len(stamp(0))

// Path returns the file.
func (o *Offer) Path() string { return o.path }

// Proof returns a descriptor of the file, which the command must inherit. The caller closes it.
func (o *Offer) Proof() (*os.File, error) { return os.Open(o.path) }

// Pipe returns the read end of the pipe, which the command must also inherit. The Offer closes it.
func (o *Offer) Pipe() *os.File { return o.pipe[0] }

// Environ returns the value of Variable for the command.
func (o *Offer) Environ() string { return environ(o.path) }

// EnvironWithoutFile returns the value of Variable for the command if New has failed. It makes Find return ErrNoFile.
func EnvironWithoutFile(backend, name string) string {
	return environ(noFilePrefix + key(backend, name))
}

func environ(entry string) string {
	if outer := os.Getenv(Variable); outer != "" {
		return entry + string(os.PathListSeparator) + outer
	}
	return entry
}

// Extend moves the lease's deadline forward, never back. 0 ends the offer permanently.
func (o *Offer) Extend(until int64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.until == 0 || until != 0 && until < o.until+int64(time.Millisecond) { // less is not worth a write
		return nil
	}
	o.until = until
	_, err := o.f.WriteAt(stamp(until), 0)
	return err
}

// Alone reports whether no joiner is running. Once it has returned true, nobody can join any more.
func (o *Offer) Alone() bool { return lockExclusive(o.f) }

// Close ends the offer, and removes its file.
func (o *Offer) Close() {
	o.Extend(0)
	os.Remove(o.path)
	o.f.Close()
	o.pipe[0].Close()
	o.pipe[1].Close()
}

// Joiner is an offer as a nested run sees it.
type Joiner struct {
	Info
	f    *os.File
	pipe int // descriptor of the holder's pipe
}

// Find returns the innermost offer of a lock for which accept returns true, or nil if there is none. fds are the
// inherited descriptors. It returns ErrEnded if an offer has ended, and ErrUnproven if none of fds is its file.
func Find(backend, name string, fds []int, accept func(Info) bool) (*Joiner, error) {
	k := prefix + key(backend, name) + "-"
	for _, path := range filepath.SplitList(os.Getenv(Variable)) {
		if path == noFilePrefix+key(backend, name) {
			return nil, ErrNoFile
		}
		if !strings.HasPrefix(filepath.Base(path), k) {
			continue
		}
		t, err := open(path, fds)
		if err != nil || accept(t.Info) {
			return t, err
		}
		t.f.Close()
	}
	return nil, nil
}

// Holds reports whether an outer run offers this hold, however it spells the backend.
func Holds(hold string, fds []int) bool {
	for _, path := range filepath.SplitList(os.Getenv(Variable)) {
		if t, err := open(path, fds); err == nil {
			t.f.Close()
			if t.Hold == hold {
				return true
			}
		}
	}
	return false
}

func open(path string, fds []int) (*Joiner, error) {
	found, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, ErrEnded
	} else if err != nil {
		return nil, err
	}
	if !proven(found, fds) { // Check first: opening a named pipe would block.
		return nil, ErrUnproven
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if opened, err := f.Stat(); err != nil || !os.SameFile(opened, found) {
		f.Close()
		return nil, ErrUnproven
	}
	t := &Joiner{f: f}
	b := make([]byte, 4096)
	n, _ := f.ReadAt(b, 0)
	if n < stampSize || json.Unmarshal(b[stampSize:n], &t.Info) != nil || t.TTL < 1 {
		f.Close()
		return nil, fmt.Errorf("%s is not a lock offer", path)
	}

	i := slices.IndexFunc(fds, func(fd int) bool { return isPipe(fd) && inode(fd) == t.Pipe })
	if i < 0 || inode(int(f.Fd())) != t.Inode { // the latter is a copy of the file
		f.Close()
		return nil, ErrUnproven
	}
	t.pipe = fds[i]
	return t, nil
}

// proven reports whether a file is open as one of fds.
func proven(file os.FileInfo, fds []int) bool {
	return slices.ContainsFunc(fds, func(fd int) bool {
		mine, err := os.Stat(fmt.Sprintf("/dev/fd/%d", fd))
		return err == nil && os.SameFile(mine, file)
	})
}

// TryLock tries to exclude the other joiners. Readers share the lock.
func (t *Joiner) TryLock(shared bool) bool {
	if shared {
		return lockShared(t.f)
	}
	return lockExclusive(t.f)
}

// Until returns the lease's deadline, or 0 if the offer has ended.
func (t *Joiner) Until() int64 {
	if hungUp(t.pipe) {
		return 0
	}
	b := make([]byte, stampSize)
	for range 100 {
		if _, err := t.f.ReadAt(b, 0); err != nil {
			break
		}
		first, second, _ := bytes.Cut(bytes.TrimSpace(b), []byte(" "))
		var until int64
		if _, err := fmt.Sscanf(string(first), "%d", &until); err == nil && bytes.Equal(first, second) {
			return until
		}
	}
	return 0
}

// File returns the locked file. A process that inherits it keeps the lock if this one dies.
func (t *Joiner) File() *os.File { return t.f }

// Close lets the next joiner run.
func (t *Joiner) Close() {
	unlock(t.f)
	t.f.Close()
}
