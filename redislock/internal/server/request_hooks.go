package server

import (
	"context"
	"strings"
)

// This file refuses a client whose hook rewrites keys by the caller's context. Renewals lack that context, so they would
// reach other keys. Each script gets the first key that it would have without the context, and runs only with that key.

// wrongKey is the code with which a script refuses its first key: see lua/checks.lua.
const wrongKey = "PAWLKEY"

// rewrite is what a hook of the client puts around a key.
type rewrite struct{ before, after string }

// rewriteOf compares the key of a probe with the key that the server got. The result is only a guess for other keys.
func rewriteOf(sent, got string) rewrite {
	at := strings.LastIndex(got, sent)
	if at < 0 {
		return rewrite{}
	}
	return rewrite{got[:at], got[at+len(sent):]}
}

// expectedKey returns the first key that the script of x must get, or "" if any will do.
func (s *Server) expectedKey(x *exchange) string {
	f := s.topology.found.Load()
	switch {
	case s.opts.Own, f == nil, x.Script == probeScript:
		return ""
	case x.expected != "":
		return x.expected
	}
	return f.rewrite.before + x.Keys[0] + f.rewrite.after
}

// learnKey follows wrongKey, and reports whether x is to be sent again. A hook that ignores the context may treat this
// key in another way than the probe's, so the key itself is probed.
func (s *Server) learnKey(x *exchange) (again bool, _ error) {
	if x.expected != "" {
		return false, nil
	}
	r := Request{Script: probeScript, Keys: x.Keys[:1], Priority: x.Priority, eval: true}
	reply, err := s.send(s.Life, &r, x.deadline)
	x.expected = reply.At(0).String()
	return err == nil, err
}

// withValues is a context that ends like one, and has the values of another.
type withValues struct {
	context.Context
	values context.Context
}

func (c withValues) Value(key any) any {
	if value := context.WithoutCancel(c.values).Value(key); value != nil {
		return value
	}
	return c.Context.Value(key)
}
