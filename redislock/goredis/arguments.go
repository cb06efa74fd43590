package goredis

import (
	"reflect"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// arguments returns cmd as go-redis takes it. Hooks expect what its own methods pass: the number of keys is an int, and
// all else is a string.
func arguments(cmd wire.Command) []any {
	args := make([]any, 0, 3+len(cmd.Keys)+len(cmd.Args))
	if cmd.Script == "" {
		return appendStrings(args, []string{cmd.Name}, cmd.Keys, cmd.Args)
	}
	args = appendStrings(args, []string{cmd.Name, cmd.Script, ""}, cmd.Keys, cmd.Args)
	args[2] = len(cmd.Keys)
	return args
}

// appendStrings appends the strings of all lists to args. Converting a string to an interface allocates, so it converts
// an array of them: package reflect returns its elements without copying them, since they cannot change.
func appendStrings(args []any, lists ...[]string) []any {
	var chunk [16]string // holds a request for one mutex
	n := 0
	flush := func() {
		converted := reflect.ValueOf(chunk)
		for i := range n {
			args = append(args, converted.Index(i).Interface())
		}
		n = 0
	}
	for _, list := range lists {
		for _, text := range list {
			if n == len(chunk) {
				flush()
			}
			chunk[n] = text
			n++
		}
	}
	flush()
	return args
}
