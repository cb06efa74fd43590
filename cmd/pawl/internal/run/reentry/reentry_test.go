//go:build linux

package reentry

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// offers are those that the tests have made, by path.
var offers = map[string]*Offer{}

// inherited are the proofs of the offers that a test has made.
func inherited(t *testing.T) (fds []int) {
	t.Helper()
	for _, path := range filepath.SplitList(os.Getenv(Variable)) {
		if f, err := os.Open(path); err == nil {
			t.Cleanup(func() { f.Close() })
			fds = append(fds, int(f.Fd()))
		}
		if o := offers[path]; o != nil {
			fds = append(fds, int(o.Pipe().Fd()))
		}
	}
	return fds
}

func offer(t *testing.T, backend, name string, until int64) *Offer {
	t.Helper()
	o, err := New(backend, name, Info{Mode: "exclusive", Hold: "h:" + name, Token: 7, TTL: 30000}, until)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(o.Close)
	offers[o.Path()] = o
	return o
}

func find(t *testing.T, backend, name string) *Joiner {
	t.Helper()
	joiner, err := Find(backend, name, inherited(t), anyOffer)
	if err != nil || joiner == nil {
		t.Fatalf("Find: %v, %v", joiner, err)
	}
	t.Cleanup(joiner.Close)
	return joiner
}

func TestOffersOfSeveralLocks(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv(Variable, "")
	outer := offer(t, "redis", "x", 100)
	t.Setenv(Variable, outer.Environ())
	inner := offer(t, "redis", "y\xff", 200)
	t.Setenv(Variable, inner.Environ())

	if x := find(t, "redis", "x"); x.Until() != 100 || x.Hold != "h:x" || x.Token != 7 || x.TTL != 30000 {
		t.Errorf("x: %+v until %d", x.Info, x.Until())
	}
	if y := find(t, "redis", "y\xff"); y.Until() != 200 {
		t.Errorf("y: until %d", y.Until())
	}
	for _, other := range [][2]string{{"redis", "z"}, {"etcd", "x"}, {"redis", "y"}, {"redi", "sx"}} {
		if joiner, err := Find(other[0], other[1], inherited(t), anyOffer); joiner != nil || err != nil {
			t.Errorf("%q: got %v, %v, want none", other, joiner, err)
		}
	}
	if !Holds("h:x", inherited(t)) || Holds("h:z", inherited(t)) {
		t.Error("Holds: want h:x and not h:z")
	}
	for path := range strings.SplitSeq(os.Getenv(Variable), ":") {
		if fi, err := os.Stat(path); err != nil || fi.Mode().Perm() != 0o600 {
			t.Errorf("%v, %v, want a file of mode 0600", fi, err)
		}
	}
	outer.Close()
	if _, err := Find("redis", "x", inherited(t), anyOffer); !errors.Is(err, ErrEnded) {
		t.Errorf("after Close: %v, want ErrEnded", err)
	}
	if left, _ := filepath.Glob(filepath.Join(os.TempDir(), "*")); len(left) != 1 {
		t.Errorf("files %v, want the one of y", left)
	}
}

func TestJoiners(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv(Variable, "")
	o := offer(t, "s", "x", 100)
	t.Setenv(Variable, o.Environ())
	a, b, c := find(t, "s", "x"), find(t, "s", "x"), find(t, "s", "x")
	if !a.TryLock(true) || !b.TryLock(true) || c.TryLock(false) {
		t.Error("VIOLATION: want two readers and no writer")
	}
	if o.Alone() {
		t.Error("VIOLATION: alone with two readers")
	}
	a.Close()
	if b.Close(); !c.TryLock(false) {
		t.Error("want the writer in after the readers")
	}
	if o.Alone() {
		t.Error("VIOLATION: alone with a writer")
	}
	c.Close()
	late := find(t, "s", "x")
	if !o.Alone() || late.TryLock(true) || late.TryLock(false) {
		t.Error("VIOLATION: want the holder alone, and nobody let in after it")
	}
}

// A reader never sees half of a stamp, and nothing moves it back, or away from 0.
func TestStamps(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv(Variable, "")
	o := offer(t, "s", "x", 1)
	t.Setenv(Variable, o.Environ())
	joiner := find(t, "s", "x")
	const step = 1_111_111_111_111
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := range int64(2000) {
			o.Extend((i + 1) * step)
		}
	})
	for last := int64(1); last < 2000*step; {
		now := joiner.Until()
		if now < last || now != 1 && now%step != 0 {
			t.Fatalf("%d after %d", now, last)
		}
		last = now
	}
	wg.Wait()
	o.Extend(5)
	if got := joiner.Until(); got != 2000*step {
		t.Errorf("moved back to %d", got)
	}
	o.Extend(0)
	o.Extend(9000 * step)
	if got := joiner.Until(); got != 0 {
		t.Errorf("over, but %d", got)
	}
}

func TestNoOffer(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, prefix+key("s", "x")+"-1")
	if err := os.WriteFile(file, []byte("nonsense"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv(Variable, file)
	if joiner, err := Find("s", "x", inherited(t), anyOffer); joiner != nil || err == nil || errors.Is(err, ErrEnded) {
		t.Errorf("%v, %v, want an error", joiner, err)
	}
	t.Setenv("TMPDIR", dir+":"+dir)
	if o, err := New("s", "x", Info{}, 1); err == nil {
		o.Close()
		t.Error("a directory that cannot be in the list: want an error")
	}
}

// Another's file at the path of an offer that is over lets nobody in.
func TestForgedOffer(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv(Variable, "")
	o := offer(t, "s", "x", 100)
	t.Setenv(Variable, o.Environ())
	proof, err := o.Proof()
	if err != nil {
		t.Fatal(err)
	}
	defer proof.Close()
	text, err := os.ReadFile(o.Path())
	if err != nil {
		t.Fatal(err)
	}
	fds := []int{int(proof.Fd()), int(o.Pipe().Fd())}
	if joiner, err := Find("s", "x", fds, anyOffer); err != nil {
		t.Fatal(err)
	} else {
		joiner.Close()
	}
	o.Close()
	if err := os.WriteFile(o.Path(), text, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, fds := range [][]int{fds, nil} {
		if joiner, err := Find("s", "x", fds, anyOffer); !errors.Is(err, ErrUnproven) {
			t.Errorf("a forged offer: %v, %v, want ErrUnproven", joiner, err)
		}
	}
	if Holds("h:x", fds) {
		t.Error("a forged offer holds")
	}
}

// Whatever the environment and the files that it names say, there is an offer with a TTL, or none.
func FuzzOffer(f *testing.F) {
	f.Add("/tmp/x:", []byte("00000000000000000100 00000000000000000100\n{\"ttl_ms\":1}"))
	f.Add("::\x00", []byte("00000000000000000100 00000000000000000101\n{}"))
	f.Add("", []byte{})
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, outer string, text []byte) {
		path := filepath.Join(dir, prefix+key("s", "x")+"-1")
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		file, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		if os.Setenv(Variable, outer+":"+path) != nil { // a NUL
			return
		}
		defer os.Unsetenv(Variable)
		joiner, err := Find("s", "x", []int{int(file.Fd())}, anyOffer)
		if err != nil || joiner == nil {
			return
		}
		defer joiner.Close()
		if joiner.Until(); joiner.TTL < 1 {
			t.Errorf("an offer of %d ms", joiner.TTL)
		}
	})
}

func anyOffer(Info) bool { return true }
