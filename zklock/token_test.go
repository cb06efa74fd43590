package zklock_test

import (
	"encoding/binary"
	"fmt"
	"hash/adler32"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// The servers delete the empty directory of the leases after a contender has listed it, and it is created again before
// the contender's transaction. The token must count from the new directory.
func TestLeasesDirectoryReplacedDuringAnAcquisition(t *testing.T) {
	t.Parallel()
	conn, other, name := connect(t, server.Addr, time.Minute), open(t, url(server.Addr), nil), fresh()
	leases := "/locks/" + name + "/leases"
	makePersistent(t, conn, "/locks", "/locks/"+name, leases) // so that only this test deletes it
	permit := func() driver.Request {
		r := waiting(request(driver.Permits, name, time.Minute))
		r.Limit = 2
		return r
	}
	first, _ := acquire(t, other, permit())
	second, _ := acquire(t, other, permit())
	release(t, other, first)
	release(t, other, second)
	d := open(t, url(beforeFirst(t, zktest.Multi, func() {
		if err := conn.Delete(leases, -1); err != nil && err != zk.ErrNoNode {
			t.Error(err)
		}
		if err := other.Resize(t.Context(), name, 2); err != nil {
			t.Error(err)
		}
	})), nil)
	all := permit()
	all.Permits = 2
	if h, _ := acquire(t, d, all); h.Token <= second.Token {
		t.Errorf("VIOLATION: token %d follows %d", h.Token, second.Token)
	}
}

// PeerToken is the czxid of the hold's node. pawl's own is when the directory was made, plus the node's
// number.
func TestTokensComeFromZxids(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	for _, kind := range testkit.AllKinds {
		name := fresh()
		for round := range 6 {
			peer := round%2 == 1
			d := open(t, url(server.Addr), &zklock.Options{PeerToken: peer})
			r := request(kind, name, time.Minute)
			p, err := d.Enter(t.Context(), r)
			if err != nil {
				t.Fatal(err)
			}
			g, err := p.Try(t.Context(), 1000)
			if err != nil {
				t.Fatal(err)
			}
			dir := "/locks/" + name
			if kind == driver.Permits {
				dir += "/leases"
			}
			children := childrenOf(t, conn, dir)
			if len(children) != 1 {
				t.Fatalf("%s: %q are in %s", kind, children, dir)
			}
			_, stat, err := conn.Exists(dir + "/" + children[0])
			if err != nil {
				t.Fatal(err)
			}
			_, parent, err := conn.Exists(dir)
			if err != nil {
				t.Fatal(err)
			}
			number, err := strconv.ParseInt(children[0][len(children[0])-10:], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			want, span := (parent.Czxid+number)<<8, 256
			if peer {
				want, span = stat.Czxid, 1
			}
			if g.Token != want || g.Span != span {
				t.Errorf("%s, PeerToken %v: token %d span %d, want %d and %d", kind, peer, g.Token, g.Span, want, span)
			}
			r.Hold.Token = g.Token
			if err := d.Release(t.Context(), r.Hold, driver.End{}); err != nil {
				t.Error(err)
			}
			d.Close()
		}
	}
}

// TestTokensRiseWithANewDirectory: servers remove the directory of a name that nobody uses, and its numbers restart at 0.
func TestTokensRiseWithANewDirectory(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	d := open(t, url(server.Addr), nil)
	name, last := fresh(), int64(0)
	for range 5 {
		for range 20 {
			h, g := acquire(t, d, request(driver.Exclusive, name, time.Minute))
			if g.Token <= last {
				t.Fatalf("VIOLATION: token %d follows %d", g.Token, last)
			}
			last = g.Token + int64(g.Span) - 1
			if err := d.Release(t.Context(), h, driver.End{}); err != nil {
				t.Fatal(err)
			}
		}
		deleteAll(t, conn, "/locks/"+name)
	}
}

// One transaction numbers all permits of a hold and takes one zxid, so sequence numbers can outrun the zxids.
func TestWeightedTokensRiseWithANewDirectory(t *testing.T) {
	t.Parallel()
	conn, d := connect(t, server.Addr, time.Minute), open(t, url(server.Addr), nil)
	name, last := fresh(), int64(0)
	for i := range 4 {
		r := request(driver.Permits, name, time.Minute)
		r.Permits, r.Limit = 500, 500
		h, g := acquire(t, d, r)
		if g.Token <= last {
			t.Fatalf("VIOLATION: token %d follows %d", g.Token, last)
		}
		last = g.Token
		release(t, d, h)
		if i == 2 {
			deleteAll(t, conn, "/locks/"+name)
		}
	}
}

// The tokens of format 1 are a node's czxid times 256. Later ones are lower for as long as the directory exists in
// which format 1 has granted some, and higher once it has been replaced.
func TestTokensContinueAboveFormat1(t *testing.T) {
	t.Parallel()
	conn, name := connect(t, server.Addr, time.Minute), fresh()
	makePersistent(t, conn, "/locks", "/locks/"+name)
	format1 := open(t, url(server.Addr), &zklock.Options{PeerToken: true})
	var last int64
	for range 10 {
		h, g := acquire(t, format1, request(driver.Exclusive, name, time.Minute))
		last = g.Token<<8 + 255
		release(t, format1, h)
	}
	if err := conn.Delete("/locks/"+name, -1); err != nil { // unlike deleteall, this cannot remove a holder
		t.Fatal(err)
	}
	if _, g := acquire(t, open(t, url(server.Addr), nil), request(driver.Exclusive, name, time.Minute)); g.Token <= last {
		t.Errorf("VIOLATION: token %d follows %d of format 1", g.Token, last)
	}
}

// advanceCounter puts directories into the state that they have after so many children: it stops the server, appends
// the creation and deletion of a child to its transaction log, in a later epoch, and starts it again.
func advanceCounter(t *testing.T, s *zktest.Server, children uint32, dirs ...string) {
	zxid, err := strconv.ParseUint(regexp.MustCompile(`Zxid: 0x(\w+)`).FindStringSubmatch(s.Ask("srvr"))[1], 16, 64)
	if err != nil {
		t.Fatal(err)
	}
	s.Kill()
	zxid += 1 << 32
	file := filepath.Join(s.Dir, "data", "version-2", fmt.Sprintf("log.%x", zxid))
	be := binary.BigEndian
	text := func(b []byte, s string) []byte { return append(be.AppendUint32(b, uint32(len(s))), s...) }
	log := be.AppendUint64(be.AppendUint32([]byte("ZKLG"), 2), 0)
	entry := func(op uint32, body []byte) {
		b := be.AppendUint64(be.AppendUint32(be.AppendUint64(nil, 1), 1), zxid) // session, cxid, zxid
		b = append(be.AppendUint32(be.AppendUint64(b, uint64(time.Now().UnixMilli())), op), body...)
		log = append(text(be.AppendUint64(log, uint64(adler32.Checksum(b))), string(b)), 'B')
		zxid++
	}
	for _, dir := range dirs {
		create := be.AppendUint32(be.AppendUint32(text(text(nil, dir+"/old"), ""), 1), zk.PermAll)
		entry(zktest.Create, be.AppendUint32(append(text(text(create, "world"), "anyone"), 0), children))
		entry(zktest.Delete, text(nil, dir+"/old"))
	}
	if err := os.WriteFile(file, log, 0o644); err != nil {
		t.Fatal(err)
	}
	restart(t, s)
}

// A directory's counter does not wrap: from 2147483647 on, every node gets that number.
func testCounterEnd(t *testing.T, s *zktest.Server) {
	conn := connect(t, s.Addr, time.Minute)
	dirs := []string{"/locks/mutex", "/locks/peer", "/locks/queue/locks", "/locks/permits/leases"}
	makePersistent(t, conn, append([]string{"/locks", "/locks/queue", "/locks/permits"}, dirs...)...)
	advanceCounter(t, s, math.MaxInt32-3, dirs...)
	for name, kind := range map[string]driver.Kind{"mutex": driver.Exclusive, "peer": driver.Exclusive,
		"queue": driver.Permits, "permits": driver.Permits} {
		d := open(t, url(s.Addr), &zklock.Options{PeerToken: name == "peer"})
		var last int64
		for range 8 {
			h, g := acquire(t, d, waiting(request(kind, name, time.Minute)))
			if g.Token <= last {
				t.Fatalf("VIOLATION: %s: token %d follows %d", name, g.Token, last)
			}
			last = g.Token
			rival, err := d.Enter(t.Context(), waiting(request(kind, name, time.Minute)))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := rival.Try(t.Context(), 1); err == nil {
				t.Fatalf("VIOLATION: two holders of %q", name)
			}
			if err := rival.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
			release(t, d, h)
		}
	}
}
