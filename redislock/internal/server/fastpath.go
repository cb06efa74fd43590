package server

import (
	"io/fs"
	"strings"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// LoadWithFastPath is [Load] for a script that begins with lua/fast/name.lua. That is the shortcut FastPaths.
//
// A fast path runs before the prelude, so it has no imports, and KEYS and ARGV still end with the prelude's. If it has
// done all the work, it returns one text: the request's ID, a space and the result. It must have written by then, which
// shows that the server is a primary, and have set a TTL if a WAIT follows. Otherwise the rest of the script runs, and
// finds in the variable settled what the fast path has stored there.
func LoadWithFastPath(files fs.FS, name string) *Script {
	s := Load(files, name)
	s.fastSource = assemble(files, name, "do\n"+read(files, "fast/"+name)+"end\n")
	return s
}

// sourceOf returns the text and the hash under which s sends a script.
func (s *Server) sourceOf(script *Script) (text, sha string) {
	if script.fastSource != nil && s.Uses(FastPaths) {
		return script.fastSource()
	}
	return script.source()
}

// fastResult returns the result in a reply, if that comes from the fast path of the request with this ID.
func fastResult(reply wire.Reply, id string) (wire.Reply, bool) {
	replyID, result, found := strings.Cut(reply.String(), " ")
	if !found || replyID != id {
		return wire.Reply{}, false
	}
	return wire.Reply{Value: result}, true
}
