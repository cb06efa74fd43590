package redislock_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/dial"
	"github.com/pawl-lock/pawl/redislock/internal/plain"
	impl "github.com/pawl-lock/pawl/redislock/internal/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// garnetModel is a model of Garnet, which cannot run here, in front of each script. INFO names it. With interleaves, a
// script that reads its own write of a probe key again finds another script's. The key of the name "expiring" expires
// after HEXISTS, since Garnet reads the clock at each command.
type garnetModel struct {
	wire.Client
	interleaves bool
}

func (c garnetModel) wrap(cmd wire.Command) wire.Command {
	model := `local real, reads = redis, 0
local function garnet(f)
  return function(name, key, ...)
    if name == 'INFO' and key == 'server' then return f(name, key) .. 'garnet_version:1.1.9\r\n' end
    if name == 'GET' and string.find(key, 'probe') then reads = reads + 1 end
    if INTERLEAVES and reads > 100 and name == 'GET' then return 'another' end
    if name == 'HEXISTS' and string.find(key, 'expiring') then
      local found = f(name, key, ...)
      f('DEL', key)
      return found
    end
    if key == nil then return f(name) end
    return f(name, key, ...)
  end
end
local redis = {call = garnet(real.call), pcall = garnet(real.pcall), sha1hex = real.sha1hex}
`
	if cmd.Name == "EVAL" {
		cmd.Script = strings.Replace(model, "INTERLEAVES", strconv.FormatBool(c.interleaves), 1) + cmd.Script
	}
	return cmd
}

func (c garnetModel) Do(ctx context.Context, cmd wire.Command) wire.Result {
	return c.Client.Do(ctx, c.wrap(cmd))
}

func (c garnetModel) Pipeline(ctx context.Context, addr string, cmds []wire.Command) []wire.Result {
	var wrapped []wire.Command
	for _, cmd := range cmds {
		wrapped = append(wrapped, c.wrap(cmd))
	}
	return c.Client.Pipeline(ctx, addr, wrapped)
}

func TestGarnetNeedsItsTransactionMode(t *testing.T) {
	t.Parallel()
	_, raw := start(t)
	for _, interleaves := range []bool{true, false} {
		d := plain.New(garnetModel{dial.Over(raw), interleaves}, nil, nil)
		defer d.Close()
		locks := pawl.New(d)
		defer locks.Close()
		err := locks.Mutex("m").Do(t.Context(), func(context.Context) error { return nil })
		switch {
		case interleaves && err == nil:
			t.Error("VIOLATION: a lock was granted by a server whose scripts are not atomic")
		case interleaves && (!errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), "--lua-transaction-mode")):
			t.Errorf("got %v, want ErrInvalid with the remedy", err)
		case !interleaves && err != nil:
			t.Errorf("with atomic scripts: %v", err)
		}
		if left := list(t, raw, "KEYS", "*probe*"); len(left) > 0 {
			t.Errorf("the probe has left %q", left)
		}
	}
}

func TestGarnetIsRefusedForLocksInHashes(t *testing.T) {
	t.Parallel()
	_, raw := start(t)
	d := impl.New(garnetModel{Client: dial.Over(raw)}, nil, impl.Own, nil)
	defer d.Close()
	try := func(h driver.Hold) error {
		p, err := d.Enter(t.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
		if err != nil {
			return err
		}
		_, err = p.Try(t.Context(), 1)
		return err
	}
	h := driver.Hold{Kind: driver.Exclusive, Name: "expiring", ID: "holder:1", Permits: 1, TTL: time.Minute}
	err := try(h)
	if !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), "layout=plain") {
		t.Errorf("got %v, want ErrInvalid with the remedy", err)
	}
	renewErr := d.Renew(t.Context(), []driver.Hold{h})[0]
	h.ID = "rival:1"
	rivalErr := try(h)
	if renewErr == nil && rivalErr == nil {
		t.Error("VIOLATION: the lock was renewed for a minute, and granted to another request")
	}
}
