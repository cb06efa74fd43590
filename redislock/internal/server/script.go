package server

import (
	"crypto/sha1"
	"embed"
	"fmt"
	"io/fs"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// Script is one atomic step.
type Script struct {
	single, clustered func() text // as it runs on one server, and on a node of a cluster; made when it is first needed
	clocked           bool
	own               int // see Many; 0: it takes one request
}

type text struct{ body, sha string }

// token.lua numbers holds: all layouts share it.
//
//go:embed lua/token.lua
var common embed.FS

var (
	include = regexp.MustCompile(`(?m)^--@ ([a-z]+)$`)
	comment = regexp.MustCompile(`(?m)^\s*--[^@\n].*\n`)
)

// Load reads the script lua/name.lua, with a line "--@ other" replaced by lua/other.lua, and without comments. It
// panics if there is none: then the program was built without its scripts.
func Load(files fs.FS, name string) *Script {
	s, raw := &Script{}, file(files, name)
	made := func(cluster bool) func() text {
		return sync.OnceValue(func() text {
			body := include.ReplaceAllStringFunc(raw, func(l string) string { return file(files, l[len("--@ "):]) })
			body = fmt.Sprintf("local cluster, clock = %t, %t and table.remove(KEYS)\n%s", cluster,
				s.clocked && !cluster, comment.ReplaceAllString(body, ""))
			return text{body, fmt.Sprintf("%x", sha1.Sum([]byte(body)))}
		})
	}
	s.single, s.clustered = made(false), made(true)
	return s
}

// Many says that the script takes many requests, if they differ only in their keys and their first own arguments. It
// gets their number, those arguments of each, and the others once. It replies with an array of their answers, or with
// one text or number that stands for all.
func (s *Script) Many(own int) *Script {
	s.own = own
	return s
}

// Clocked gives the script the key Options.Clock, but not in a cluster, where that would be on another node.
func (s *Script) Clocked() *Script {
	s.clocked = true
	return s
}

func file(files fs.FS, name string) string {
	b, err := common.ReadFile("lua/" + name + ".lua")
	if err != nil {
		b, err = fs.ReadFile(files, "lua/"+name+".lua")
	}
	if err != nil {
		panic("pawl: " + err.Error())
	}
	return string(b)
}

// command makes the command of calls, with the whole script if the server did not know it by its hash.
func (s *Server) command(whole bool, cs ...*call) wire.Command {
	x, keys, args := cs[0].Script, cs[0].Keys, cs[0].Args
	if x == nil {
		return wire.Command{Name: args[0], Keys: keys, Args: args[1:]}
	}
	if x.own > 0 {
		keys = make([]string, 0, len(cs)*len(keys)+1)
		args = append(make([]string, 0, len(cs)*x.own+len(args)), strconv.Itoa(len(cs)))
		for _, c := range cs {
			keys, args = append(keys, c.Keys...), append(args, c.Args[:x.own]...)
		}
		args = append(args, cs[0].Args[x.own:]...)
	}
	t := x.clustered
	if !s.Cluster {
		if t = x.single; x.clocked {
			keys = append(keys, s.clock)
		}
	}
	if whole {
		return wire.Command{Name: "EVAL", Script: t().body, Keys: keys, Args: args}
	}
	return wire.Command{Name: "EVALSHA", Script: t().sha, Keys: keys, Args: args}
}

// Millis is a duration as an argument, in milliseconds and rounded up; "" is none.
func Millis(d time.Duration) string {
	if d <= 0 {
		return ""
	}
	return strconv.FormatInt(int64((d+time.Millisecond-1)/time.Millisecond), 10)
}

// Number is a token as an argument; "" is none.
func Number(n int64) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatInt(n, 10)
}
