package zklock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/task"
)

// A fencing token is the czxid of the lock's directory plus the sequence number of the hold's node, both of which a
// listing shows. Sequence numbers rise for as long as the directory exists. Tokens keep rising when it is deleted and
// created again because of this invariant: the sum never exceeds the ensemble's current zxid. It holds by itself where
// each node takes a transaction of its own; advanceZxid restores it where one transaction creates many.
//
// The low tokenShift bits number the hand-offs of one grant inside a process.
const tokenShift = 8

// token returns the first token of the hold that has node n, and how many tokens it has. With Options.PeerToken it
// needs the node's stat.
func (d *Driver) token(dirCzxid int64, n node, stat *zk.Stat, span int) (int64, int, error) {
	switch {
	case d.opts.PeerToken:
		return stat.Czxid, 1, nil
	case n.counterExhausted():
		return 0, 0, errCounterExhausted
	case dirCzxid >= 1<<(62-tokenShift):
		return 0, 0, fmt.Errorf("zookeeper: the zxid %#x leaves no room for pawl's tokens: use Options.PeerToken",
			dirCzxid)
	}
	return (dirCzxid + int64(n.seq)) << tokenShift, min(span, 1<<tokenShift), nil
}

// advanceZxid makes the ensemble use up n zxids, by transactions that only check that path exists.
func (d *Driver) advanceZxid(ctx context.Context, path string, n int64) error {
	const perRoundTrip = 256
	for ; n > 0; n -= perRoundTrip {
		errs := make([]error, min(n, perRoundTrip))
		task.Each(errs, len(errs), func(i int, _ error) { errs[i] = d.checkExists(ctx, path) })
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}

// counterExhausted reports whether the node was created after its directory's counter reached its end. The counter does
// not wrap: it stays at math.MaxInt32, and only nodes that are created at the same moment get negative numbers. Such
// nodes have no order.
func (n node) counterExhausted() bool { return n.seq == math.MaxInt32 || n.seq < 0 }

var errCounterExhausted = errors.New("zookeeper: the lock's directory has used up its sequence numbers: " +
	"it is replaced once its holders and waiters are gone")

// resetCounter deletes a directory whose counter is exhausted, if it is empty. It returns errRetry if the
// directory is gone, else errCounterExhausted.
func (d *Driver) resetCounter(ctx context.Context, dir string) error {
	l, err := d.list(ctx, dir)
	if err == nil && l.czxid != 0 {
		if l.pzxid < l.czxid+math.MaxInt32 { // the tokens of the next directory would be lower
			return errCounterExhausted
		}
		_, err = d.session.Delete(ctx, dir)
	}
	switch {
	case errors.Is(err, zk.ErrNotEmpty):
		return errCounterExhausted
	case err != nil:
		return errors.Join(errCounterExhausted, err)
	}
	return errRetry
}
