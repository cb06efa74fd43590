package zklock

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

const inspectLimit = 30 * time.Second

// Inspect shows who holds a name and how many wait, clients of another make included: their holds have the name of
// their node as ID, which Release takes. Who they are is what their node's data says, if it is text.
func (d *Driver) Inspect(ctx context.Context, name string) (driver.Record, error) {
	ctx, cancel := d.life.Bound(ctx, inspectLimit)
	defer cancel()
	if err := d.sync(ctx, d.dir(name)); err != nil {
		return driver.Record{}, err
	}
	return d.record(ctx, name)
}

func (d *Driver) record(ctx context.Context, name string) (driver.Record, error) {
	out := driver.Record{Name: name}
	dir := d.dir(name)
	v, err := d.list(ctx, dir)
	if err != nil {
		return out, err
	}
	line, holders := dir, v.holders()
	waiters := v.nodes[len(holders):]
	if len(v.nodes) == 0 && v.semaphore {
		line = dir + "/" + locksDir
		queue, err := d.list(ctx, line)
		if err != nil {
			return out, err
		}
		s, err := d.semaphore(ctx, dir, d.fetch)
		if err != nil {
			return out, err
		}
		if s.leases.ours() || queue.ours() {
			out.Limit = s.limit
		}
		v, dir, holders, waiters = s.leases, dir+"/"+leasesDir, s.leases.nodes, queue.nodes
	}
	out.Waiters = len(waiters)
	err = d.each(ctx, line, waiters[:min(len(waiters), driver.MaxLine)], func(n node, c content) {
		h := d.heldBy(name, v.born, n, c)
		out.Line = append(out.Line, driver.Waiter{ID: h.ID, Who: h.Who, Since: h.Since})
	})
	if err != nil {
		return out, err
	}
	err = d.each(ctx, dir, holders, func(n node, c content) {
		h := d.heldBy(name, v.born, n, c)
		at := slices.IndexFunc(out.Holds, func(x driver.HeldBy) bool { return x.ID == h.ID })
		if at >= 0 && n.kind == driver.Permits {
			out.Holds[at].Permits++
		} else {
			out.Holds = append(out.Holds, h)
		}
	})
	return out, err
}

// each reads nodes of a directory, and calls f in their order for those that are still there.
func (d *Driver) each(ctx context.Context, dir string, nodes []node, f func(node, content)) error {
	contents, errs := make([]content, len(nodes)), make([]error, len(nodes))
	task.Each(nodes, atOnce, func(i int, n node) { contents[i], errs[i] = d.get(ctx, dir+"/"+n.name) })
	for i, c := range contents {
		if errs[i] == nil && c.stat != nil {
			f(nodes[i], c)
		}
	}
	return cmp.Or(errs...)
}

// heldBy shows the hold that has a node, or waits with it.
func (d *Driver) heldBy(name string, born int64, n node, c content) driver.HeldBy {
	h := driver.HeldBy{Since: time.UnixMilli(c.stat.Ctime)}
	h.Hold = driver.Hold{Kind: n.kind, Name: name, ID: cmp.Or(n.id, n.name), Permits: 1}
	h.Token, _, _ = d.token(born, n, c.stat, 1)
	if n.kind == driver.Leader {
		h.Value = c.data
	} else {
		h.Who = whoOf(c.data)
	}
	return h
}

// List reads the children of the root. It yields those that are pawl's spelling of a name.
func (d *Driver) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	names := func() ([]string, error) { return d.names(ctx, prefix) }
	return task.List(names, func(name string) (driver.Record, error) {
		ctx, cancel := d.life.Bound(ctx, inspectLimit)
		defer cancel()
		return d.record(ctx, name)
	})
}

func (d *Driver) names(ctx context.Context, prefix string) ([]string, error) {
	ctx, cancel := d.life.Bound(ctx, inspectLimit)
	defer cancel()
	root := cmp.Or(d.root, "/")
	if err := d.sync(ctx, root); err != nil {
		return nil, err
	}
	c, err := read(ctx, func() (content, error) { return d.fetch(source{root, true}) })
	if err != nil && !errors.Is(err, zk.ErrNoNode) {
		return nil, describe("list", root, err)
	}
	var names []string
	for _, child := range c.children {
		if name, ok := unescape(child); ok && strings.HasPrefix(name, prefix) {
			names = append(names, name)
		}
	}
	return names, nil
}

// card is the data of a pawl node: who holds or waits, for people. No client of the family reads the data of a lock
// node.
type card struct {
	Holder string `json:"holder,omitempty"`
	Host   string `json:"host,omitempty"`
	PID    int    `json:"pid,omitempty"`
	Note   string `json:"note,omitempty"`
}

// dataOf returns what a request's node says: the value of a leader, exactly, as Curator's latches have their
// participant's id there; else who asks.
func dataOf(r *driver.Request) []byte {
	if r.Kind == driver.Leader {
		return append([]byte{}, r.Value...)
	}
	data, _ := json.Marshal(card{clip(r.Who.Label), clip(r.Who.Host), r.Who.PID, clip(r.Who.Note)})
	return data
}

func clip(s string) string { return strings.ToValidUTF8(s[:min(len(s), 2048)], "") }

// whoOf reads the data of a lock node. Another client's is its label, if it is a line of text: for Curator the host's
// address, for kazoo the identifier.
func whoOf(data []byte) driver.Holder {
	var c card
	if len(data) > 0 && data[0] == '{' && json.Unmarshal(data, &c) == nil {
		return driver.Holder{Label: c.Holder, Host: c.Host, PID: c.PID, Note: c.Note}
	}
	s := string(data)
	if len(s) > 200 || !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl) {
		return driver.Holder{}
	}
	return driver.Holder{Label: s}
}
