package redismodel

import (
	"fmt"
	"strconv"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// value is what a key holds.
type value struct {
	kind    string             // as TYPE reports it
	text    string             // of a string
	items   []string           // the elements of a list, or the fields of a hash in the order of their creation
	fields  map[string]string  // of a hash
	scores  map[string]float64 // of a sorted set
	expires int64              // in milliseconds since 1970; 0: never
}

func (v *value) String() string {
	switch v.kind {
	case "hash":
		return fmt.Sprint(v.fields)
	case "list":
		return fmt.Sprint(v.items)
	case "zset":
		return fmt.Sprint(v.withScores(v.members()))
	}
	return v.text
}

// A reply is nil, a string, a status, an int64, a wire.Refusal, or a []any of those.
type status string

// refuse ends the running command with an error reply.
func refuse(text string) { panic(wire.Refusal(text)) }

// find returns nil if the key does not exist.
func (s *Server) find(key string) *value {
	v := s.keys[key]
	if v != nil && v.expires != 0 && s.now.UnixMilli() > v.expires {
		delete(s.keys, key)
		return nil
	}
	return v
}

// read returns the value of a key of the given type. That of a missing key is empty, and has no type.
func (s *Server) read(key, kind string) *value {
	v := s.find(key)
	if v == nil {
		return &value{}
	}
	if v.kind != kind {
		refuse("WRONGTYPE Operation against a key holding the wrong kind of value")
	}
	return v
}

// write is read for a command that creates a missing key.
func (s *Server) write(key, kind string) *value {
	v := s.read(key, kind)
	if v.kind == "" {
		v = &value{kind: kind, fields: map[string]string{}, scores: map[string]float64{}}
		s.keys[key] = v
	}
	return v
}

func (s *Server) deleteIfEmpty(key string) {
	if v := s.keys[key]; v != nil && v.kind != "string" && len(v.items)+len(v.scores) == 0 {
		delete(s.keys, key)
	}
}

func parseInt(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		refuse("ERR value is not an integer or out of range")
	}
	return n
}

func parseFloat(text string) float64 {
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		refuse("ERR value is not a valid float")
	}
	return f
}

func formatInt(n int64) string     { return strconv.FormatInt(n, 10) }
func formatFloat(f float64) string { return strconv.FormatFloat(f, 'g', 17, 64) }

func oneIf(condition bool) int64 {
	if condition {
		return 1
	}
	return 0
}

func array(texts []string) []any {
	reply := make([]any, len(texts))
	for i, text := range texts {
		reply[i] = text
	}
	return reply
}

// between returns the items from one index to another, inclusive. A negative index counts from the end.
func between(items []string, first, last string) []string {
	from, to := int(parseInt(first)), int(parseInt(last))
	if from < 0 {
		from = max(from+len(items), 0)
	}
	if to < 0 {
		to += len(items)
	}
	to = min(to, len(items)-1)
	if from > to {
		return nil
	}
	return items[from : to+1]
}

// indexReply returns a position, or nil for -1.
func indexReply(i int) any {
	if i < 0 {
		return nil
	}
	return int64(i)
}
