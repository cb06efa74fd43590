package redismodel

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"strings"
	"sync"

	lua "github.com/yuin/gopher-lua"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// interpreter runs scripts. One serves all servers, so that each script is compiled once in a process.
type interpreter struct {
	mu       sync.Mutex
	state    *lua.LState
	compiled map[string]*lua.LFunction // by hash
	server   *Server                   // whose script is running
}

var shared = newInterpreter()

func newInterpreter() *interpreter {
	in := &interpreter{state: lua.NewState(), compiled: map[string]*lua.LFunction{}}
	state := in.state
	state.SetGlobal("redis", state.SetFuncs(state.NewTable(), map[string]lua.LGFunction{
		"call":        in.call,
		"pcall":       func(*lua.LState) int { return in.push(in.execute()) },
		"sha1hex":     func(*lua.LState) int { return in.push(hash(state.ToString(1))) },
		"error_reply": func(*lua.LState) int { return in.push(wire.Refusal(state.ToString(1))) },
		// The model has no ACL.
		"acl_check_cmd": func(*lua.LState) int {
			state.Push(lua.LTrue)
			return 1
		},
	}))

	library := state.GetGlobal("string").(*lua.LTable)
	match := library.RawGetString("match").(*lua.LFunction).GFunction
	library.RawSetString("match", state.NewFunction(cachedMatch(match)))

	// Redis refuses scripts that use global variables.
	undefined := func(state *lua.LState) int {
		state.RaiseError("Script attempted to access nonexistent global variable '%s'", state.ToString(2))
		return 0
	}
	guard := state.SetFuncs(state.NewTable(), map[string]lua.LGFunction{"__index": undefined, "__newindex": undefined})
	state.SetMetatable(state.G.Global, guard)
	return in
}

// cachedMatch wraps string.match, which gopher-lua compiles anew for each call. It also returns nil for a failed match,
// as Lua 5.1 does; gopher-lua returns no value.
func cachedMatch(match lua.LGFunction) lua.LGFunction {
	const maxCached = 10_000
	cache := map[[3]lua.LValue][]lua.LValue{}
	return func(state *lua.LState) int {
		args := [3]lua.LValue{state.Get(1), state.Get(2), state.Get(3)}
		results, cached := cache[args]
		if !cached {
			for n := match(state); n > 0; n-- {
				results = append(results, state.Get(-n))
			}
			if len(results) == 0 {
				results = []lua.LValue{lua.LNil}
			}
			if len(cache) == maxCached {
				clear(cache)
			}
			cache[args] = results
		}
		for _, v := range results {
			state.Push(v)
		}
		return len(results)
	}
}

func hash(text string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(text))) }

// eval executes EVAL or EVALSHA.
func (s *Server) eval(cmd wire.Command) any {
	sha := cmd.Script
	if cmd.Name == "EVAL" {
		sha = hash(cmd.Script)
		s.scripts[sha] = true
	}
	if !s.scripts[sha] {
		return wire.Refusal("NOSCRIPT No matching script. Please use EVAL.")
	}
	reply, err := shared.run(s, sha, cmd)
	if err == nil {
		return reply
	}
	text := err.Error()
	if failure, ok := errors.AsType[*lua.ApiError](err); ok {
		text = failure.Object.String()
	}
	if !strings.HasPrefix(text, "OOM") {
		s.OnProblem(fmt.Sprintf("a script failed for the keys %q: %v", cmd.Keys, err))
	}
	return wire.Refusal(text)
}

func (in *interpreter) run(s *Server, sha string, cmd wire.Command) (any, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.compiled[sha] == nil {
		source := strings.TrimPrefix(cmd.Script, "#!lua") // The model ignores what this header of Redis 7 implies.
		script, err := in.state.Load(strings.NewReader(source), "user_script")
		if err != nil {
			return nil, err
		}
		in.compiled[sha] = script
	}
	in.server = s
	in.state.G.Global.RawSetString("KEYS", in.toLua(array(cmd.Keys)))
	in.state.G.Global.RawSetString("ARGV", in.toLua(array(cmd.Args)))
	in.state.Push(in.compiled[sha])
	if err := in.state.PCall(0, 1, nil); err != nil {
		return nil, err
	}
	defer in.state.Pop(1)
	return fromLua(in.state.Get(-1)), nil
}

// call is redis.call.
func (in *interpreter) call(state *lua.LState) int {
	reply := in.execute()
	if refusal, ok := reply.(wire.Refusal); ok {
		state.Error(lua.LString(refusal), 0)
	}
	return in.push(reply)
}

// execute runs the command in the arguments of the Lua call.
func (in *interpreter) execute() any {
	words := make([]string, in.state.GetTop())
	for i := range words {
		switch v := in.state.Get(i + 1).(type) {
		case lua.LString:
			words[i] = string(v)
		case lua.LNumber:
			words[i] = formatFloat(float64(v))
		default:
			return wire.Refusal("ERR Lua redis lib command arguments must be strings or integers")
		}
	}
	return in.server.execute(words[0], words[1:])
}

func (in *interpreter) push(reply any) int {
	in.state.Push(in.toLua(reply))
	return 1
}

func (in *interpreter) toLua(reply any) lua.LValue {
	switch v := reply.(type) {
	case string:
		return lua.LString(v)
	case int64:
		return lua.LNumber(v)
	case status:
		return in.tableWith("ok", string(v))
	case wire.Refusal:
		return in.tableWith("err", string(v))
	case []any:
		table := in.state.CreateTable(len(v), 0)
		for _, element := range v {
			table.Append(in.toLua(element))
		}
		return table
	}
	return lua.LFalse
}

func (in *interpreter) tableWith(key, text string) *lua.LTable {
	table := in.state.CreateTable(0, 1)
	table.RawSetString(key, lua.LString(text))
	return table
}

func fromLua(result lua.LValue) any {
	switch v := result.(type) {
	case lua.LString:
		return string(v)
	case lua.LNumber:
		return int64(v)
	case lua.LBool:
		if v {
			return int64(1)
		}
	case *lua.LTable:
		if text, ok := v.RawGetString("err").(lua.LString); ok {
			return wire.Refusal(text)
		}
		if text, ok := v.RawGetString("ok").(lua.LString); ok {
			return string(text)
		}
		reply := []any{}
		for i := 1; v.RawGetInt(i) != lua.LNil; i++ {
			reply = append(reply, fromLua(v.RawGetInt(i)))
		}
		return reply
	}
	return nil
}
