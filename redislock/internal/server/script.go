package server

import (
	"crypto/sha1"
	"embed"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// Script is one atomic step. Its reply is {the ID of the request, what its body returns}.
type Script struct {
	source     func() (text, sha string) // assembled at its first use
	fastSource func() (text, sha string) // the same after its fast path; nil: it has none
	clock      bool
	receipt    bool
	perRequest int // see Mergeable; 0: it takes one request
}

// common holds the prelude, and the modules that all layouts share.
//
//go:embed lua
var common embed.FS

var (
	imports  = regexp.MustCompile(`import\('(\w+)'\)`)
	comments = regexp.MustCompile(`(?m)^\s*--.*\n`)
)

// Load returns the script whose body is lua/name.lua. lua/prelude.lua describes what a body can use; import('x') is
// the module lua/lib/x.lua. A missing file is a fault of the build, and panics.
func Load(files fs.FS, name string) *Script { return &Script{source: assemble(files, name, "")} }

// assemble returns the source of a script that begins with the Lua in head.
func assemble(files fs.FS, name, head string) func() (text, sha string) {
	body, epilogue := read(files, name), read(files, "epilogue")
	return sync.OnceValues(func() (string, string) {
		var text strings.Builder
		text.WriteString("local settled\n" + head + read(files, "prelude") + "function run(name)\n")
		for sources, seen := []string{body, epilogue}, []string(nil); len(sources) > 0; sources = sources[1:] {
			for _, m := range imports.FindAllStringSubmatch(sources[0], -1) {
				if !slices.Contains(seen, m[1]) {
					module := read(files, "lib/"+m[1])
					seen, sources = append(seen, m[1]), append(sources, module)
					fmt.Fprintf(&text, "if name == '%s' then\n%send\n", m[1], module)
				}
			}
		}
		fmt.Fprintf(&text, "end\nlocal function main()\n%send\n%s", body, epilogue)
		return text.String(), fmt.Sprintf("%x", sha1.Sum([]byte(text.String())))
	})
}

// Module returns a Lua expression whose value is the module lua/lib/name.lua, for a script without the prelude.
func Module(name string) string { return "(function()\n" + read(common, "lib/"+name) + "end)()" }

// read returns a Lua file without its comment lines.
func read(files fs.FS, name string) string {
	b, err := common.ReadFile("lua/" + name + ".lua")
	if err != nil {
		b, err = fs.ReadFile(files, "lua/"+name+".lua")
	}
	if err != nil {
		panic("pawl: " + err.Error())
	}
	return comments.ReplaceAllString(string(b), "")
}

// Mergeable says that the script takes several requests, if they differ only in their keys and their first perRequest
// arguments. It gets their number, those arguments of each, and the others once. It replies with an array of their
// results, or with one text or number that stands for all.
func (s *Script) Mergeable(perRequest int) *Script {
	s.perRequest = perRequest
	return s
}

// mergeable reports whether s, which may be nil, takes several requests.
func (s *Script) mergeable() bool { return s != nil && s.perRequest > 0 }

// WithClock gives the script the key script.clock on a single server.
func (s *Script) WithClock() *Script {
	s.clock = true
	return s
}

// WithReceipt gives the script the key script.receipt. Its requests need a Slot.
func (s *Script) WithReceipt() *Script {
	s.receipt = true
	return s
}

// The flags that lua/prelude.lua decodes, by mode. They are constants, so that a request allocates none.
var (
	plainFlags   = [...]string{unverified: "-", single: "-1", sharded: "-s"}
	receiptFlags = [...]string{unverified: "r", single: "r1", sharded: "rs"}
)

const clockFlags = "c1"

// command returns the command of an attempt.
func (s *Server) command(x *exchange, m mode) wire.Command {
	if x.Script == nil {
		return wire.Command{Name: x.Args[0], Keys: x.Keys, Args: x.Args[1:]}
	}
	const added = 5 // keys and arguments, at most; all share one array
	keys := append(make([]string, 0, len(x.Keys)+len(x.Args)+added), x.Keys...)
	flags := plainFlags[m]
	switch {
	case x.Script.clock && m == single:
		keys, flags = append(keys, s.clockKey), clockFlags
	case x.Script.receipt:
		x.receipt = x.lane
		if m != single {
			x.receipt = x.Slot + ":released"
		}
		keys, flags = append(keys, x.receipt), receiptFlags[m]
	}
	if x.wait > 0 {
		flags += "w"
	}
	// A cluster node runs a script on a migrating slot if it has all its keys, and aborts it at the first command on a
	// key that the script has deleted. With a key that never exists, the whole script is refused until the slot has moved.
	if m != single && x.Slot != "" {
		keys, flags = append(keys, x.Slot+":absent"), flags+"a"
	}
	args := keys[len(keys):]
	if x.Script.mergeable() {
		args = append(args, strconv.Itoa(max(x.Names, 1)))
	}
	args = append(append(args, x.Args...), flags, x.id)
	text, sha := s.sourceOf(x.Script)
	cmd := wire.Command{Name: "EVALSHA", Script: sha, Keys: slices.Clip(keys), Args: args}
	if x.eval {
		cmd.Name, cmd.Script = "EVAL", text
	}
	return cmd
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
