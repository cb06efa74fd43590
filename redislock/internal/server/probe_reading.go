package server

import (
	"errors"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file has the requests of a probe. They fill in a reading, from which probe_policy.go decides.

var (
	probeScript      = Load(common, "probe")
	privilegesScript = Load(common, "privileges")
)

// prober is one attempt of a probe.
type prober struct {
	*Server
	key      string // that it sends
	got      string // that key as the server has got it
	depth    depth
	deadline time.Time
	timeouts int // of the earlier attempts

	shard   *shard
	found   findings
	reading reading
}

// errKeyDenied ends a probe whose key the user may not use.
var errKeyDenied = errors.New("the key of the probe is denied")

// read makes the requests of the probe.
func (p *prober) read() error {
	p.found.at = driver.Now()
	if p.Cluster {
		p.found.mode = sharded
	}
	if err := p.readInfo(); err != nil {
		return err
	}
	if err := p.findShard(); err != nil {
		return err
	}

	reads := p.ownKeyReads()
	results, err := p.readTopology(reads)
	if err != nil {
		return err
	}
	for i, read := range reads {
		var result wire.Result
		if i < len(results) {
			result = wire.Result{Reply: results[i].Reply, Err: p.translate(results[i].Err)}
		} else {
			result = p.readKey(read)
		}
		if result.Err != nil && !isFinal(result.Err) && !read.atOtherNode {
			return result.Err
		}
		read.store(result)
	}

	if err := p.readNameToken(); err != nil {
		return err
	}
	return p.readPrivileges()
}

// request returns the request of the probe's script.
func (p *prober) request() *Request {
	r := &Request{Script: probeScript, Keys: []string{p.key}, Priority: Renewal, eval: true}
	if !p.opts.AnyVersion {
		r.Args = []string{"check version"}
	}
	return r
}

// readInfo reads INFO, in a script or else with a plain command.
func (p *prober) readInfo() error {
	reply, err := p.send(p.Life, p.request(), p.deadline)
	refusal, _ := errors.AsType[wire.Refusal](err)
	if code(string(refusal)) == "NOPERM" && strings.Contains(string(refusal), "key") {
		return errKeyDenied
	} else if err != nil {
		return err
	}

	text := reply.At(2).String()
	p.reading.infoInScripts = text != ""
	if text == "" {
		if text, err = p.readPlainInfo(); err != nil {
			return err
		}
	}
	info := parseInfo(text)
	if reply.At(1).Int() != 1 {
		return Invalid("the server's version %s is too old: locks need Redis 6.2 or Valkey", info["redis_version"])
	}

	p.got, p.reading.info, p.reading.at = reply.At(0).String(), info, driver.Now()
	p.found.replica, p.found.product, p.found.rewrite = info["role"] == "slave", productOf(info), rewriteOf(p.key, p.got)
	return nil
}

// readPlainInfo returns "" if the server refuses INFO, or if a proxy keeps closing the connection instead.
func (p *prober) readPlainInfo() (string, error) {
	cmds := []wire.Command{{Name: "EXISTS", Keys: []string{p.key}}, {Name: "INFO"}} // The key selects the node.
	for range maxAttempts {
		results := p.pipeline(cmds)
		result := results[len(results)-1]
		switch err := p.translate(result.Err); {
		case err == nil, isFinal(err):
			return result.String(), nil
		case !isLost(err), isTimeout(err):
			return "", err
		}
	}
	return "", nil
}

// pipeline sends commands to the server of their first key. If that fails as a whole, the only result is the error.
func (p *prober) pipeline(cmds []wire.Command) []wire.Result {
	x := exchange{deadline: p.deadline, timeout: p.latency.timeout(Renewal) << p.timeouts}
	return p.pipelineToNode(p.Life, route{priority: Renewal}, x.nextLimit(), cmds)
}

// findShard finds the shard of the probe's key, and adds to the reading what is known of it.
func (p *prober) findShard() (err error) {
	r := &p.reading
	isNode := serverMode(r.info) == "cluster"
	if p.shard, err = p.locate(p.key, r.info["run_id"], p.deadline); err != nil && !isNode {
		return err
	}
	r.hasSlots, r.prefixFits = isNode || p.shards.hasSlots(), OneSlot(p.opts.Prefix)

	before := p.shard.current()
	r.kept, r.seen = p.backups(), p.shard.evidence.get()
	if r.info["run_id"] == before.runID {
		r.lost = before.loss
	}
	if r.info["run_id"] != before.runID || p.topology.found.Load() == nil {
		p.depth = withTopology
	}
	return nil
}

// readTopology finds out whether one server has all keys, unless the last findings will do. If it sends a pipeline for
// that, it adds reads to it, and returns their results.
func (p *prober) readTopology(reads []keyRead) (results []wire.Result, err error) {
	f, r := &p.found, &p.reading
	if p.depth == statusOnly {
		f.mode, r.oneServer = p.topology.mode(), p.topology.found.Load().oneServer
		return nil, nil
	}
	if err := p.checkServer(); err != nil || p.Cluster && r.hasSlots {
		return nil, err
	}

	var alongside []wire.Command
	for _, read := range reads {
		if p.got == p.key { // A hook may miss pipelines.
			alongside = append(alongside, wire.Command{Name: read.command, Keys: []string{read.key}})
		}
	}
	m, results, err := p.probeShards(alongside)
	f.mode = max(f.mode, m) // A cluster client takes no keys of several names, even for one server.
	f.oneServer, r.oneServer = m == single, m == single
	return results, err
}

// checkServer returns an error if a server cannot keep locks.
func (p *prober) checkServer() error {
	f := &p.found
	if (f.product == kvrocks || f.product == garnet) && !p.opts.AnyVersion {
		return Invalid("on Kvrocks and Garnet a key can expire in the middle of a script, which only plain keys " +
			"allow for: use layout=plain (package plain), or Redis or Valkey")
	}
	if f.product == garnet && !f.replica {
		if err := p.requireAtomicScripts(p.deadline); err != nil {
			return err
		}
	}
	if p.opts.Replicas <= 0 {
		return nil
	}

	r := p.request()
	r.pipeline = true
	other, err := p.send(p.Life, r, p.deadline)
	if err == nil && other.At(0).String() != p.got {
		return Invalid("a hook of the client rewrites the keys of commands, but not of the pipelines that " +
			"Options.Replicas needs; let it rewrite pipelines too, and in a cluster add it to each node's client")
	}
	return err
}

// keyRead is one command of a probe, and what to do with its result.
type keyRead struct {
	command, key string
	atOtherNode  bool // whose failure must not block the locks of this one
	store        func(wire.Result)
}

// indexInterval is how often the main index is read. In a cluster, the probes of all nodes go to one for that.
const indexInterval = 3 * refreshInterval

// ownKeyReads returns the reads of the keys that belong to no name.
func (p *prober) ownKeyReads() []keyRead {
	r := &p.reading
	var reads []keyRead
	if r.info["run_id"] != "" && !r.hasSlots {
		reads = append(reads, keyRead{"GET", p.clockKey, false, func(result wire.Result) {
			if clockText.MatchString(result.String()) {
				r.clock = leadingNumber(result.String())
			}
		}})
	}
	if r.isYoungPrimary() {
		key := p.markerKey(p.shard, r.hasSlots)
		reads = append(reads, keyRead{"GET", key, false, func(result wire.Result) { r.marker = result.String() }})
	}

	state := &p.backupState
	r.index = indexState(state.index.Load())
	isFresh := r.index != indexUnread && r.at.Sub(driver.Instant(state.indexAt.Load())) < indexInterval
	mayMissResults := !r.kept.areKept() && leadingNumber(r.info["evicted_keys"]) > 0
	if isFresh && !mayMissResults && p.depth == statusOnly {
		return reads
	}
	state.indexAt.Store(int64(r.at))

	index := p.mainIndex(r.hasSlots)
	return append(reads, keyRead{"ZCARD", index, p.shards.of(index) != p.shard, func(result wire.Result) {
		switch {
		case isFinal(result.Err):
			r.index = indexDenied
		case result.Err != nil:
			return
		case result.Int() > 0:
			r.index = indexFound
		default:
			r.index = indexMissing
		}
		state.index.Store(uint32(r.index))
	}})
}

func (p *prober) readKey(read keyRead) wire.Result {
	r := Request{Keys: []string{read.key}, Args: []string{read.command}, Priority: Renewal}
	if p.Cluster { // Such a client may send a plain read to a replica.
		r.Script, r.eval = readScript, true
	}
	deadline := p.deadline
	if roundTrip := p.reading.at.Sub(p.found.at); read.atOtherNode { // That node may need a new connection.
		deadline = time.Now().Add(min(max(4*roundTrip, 2*firstTimeout), time.Until(deadline)))
	}
	response, err := p.send(p.Life, &r, deadline)
	return wire.Result{Reply: response.Reply, Err: err}
}

func (p *prober) readNameToken() error {
	r := &p.reading
	if !r.needsNameToken() {
		return nil
	}
	result := p.readKey(keyRead{command: "GET", key: r.seen.tokenKey})
	r.nameToken = leadingNumber(result.String())
	if isFinal(result.Err) { // What cannot be read shows no loss.
		r.nameToken = r.seen.token
		return nil
	}
	return result.Err
}

// readPrivileges tries the commands that backups need, before this Server begins to keep any.
func (p *prober) readPrivileges() error {
	r := &p.reading
	place := decide(r).backups.place
	if place == nowhere || r.kept.areKept() {
		return nil
	}

	request := Request{Script: privilegesScript, Keys: []string{p.indexOf(place, p.key)}, Priority: Renewal, eval: true}
	refusals, err := p.send(p.Life, &request, p.deadline)
	r.writeDenied = isFinal(err)
	for refusal := range refusals.All {
		r.writeDenied = r.writeDenied || forbidden(wire.Refusal(refusal.String()))
	}
	if r.writeDenied {
		return nil
	}
	return err
}
