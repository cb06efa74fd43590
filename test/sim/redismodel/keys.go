package redismodel

import (
	"slices"
	"strings"
)

func exists(s *Server, keys []string) any {
	var n int64
	for _, key := range keys {
		n += oneIf(s.find(key) != nil)
	}
	return n
}

func del(s *Server, keys []string) any {
	var n int64
	for _, key := range keys {
		n += oneIf(s.find(key) != nil)
		delete(s.keys, key)
	}
	return n
}

func typeOf(s *Server, args []string) any {
	if v := s.find(args[0]); v != nil {
		return status(v.kind)
	}
	return status("none")
}

func pttl(s *Server, args []string) any {
	v := s.find(args[0])
	switch {
	case v == nil:
		return int64(-2)
	case v.expires == 0:
		return int64(-1)
	}
	return v.expires - s.now.UnixMilli()
}

func pexpire(s *Server, args []string) any {
	ttl, v := parseInt(args[1]), s.find(args[0])
	if v == nil {
		return int64(0)
	}
	v.expires = s.now.UnixMilli() + ttl
	if ttl <= 0 {
		delete(s.keys, args[0])
	}
	return int64(1)
}

func persist(s *Server, args []string) any {
	v := s.find(args[0])
	if v == nil || v.expires == 0 {
		return int64(0)
	}
	v.expires = 0
	return int64(1)
}

// scan returns all keys in one page.
func scan(s *Server, args []string) any {
	keys := s.liveKeys()
	for option := range slices.Chunk(args[1:], 2) {
		switch strings.ToUpper(option[0]) {
		case "COUNT":
		case "MATCH":
			keys = slices.DeleteFunc(keys, func(key string) bool { return !s.matches(option[1], key) })
		case "TYPE":
			keys = slices.DeleteFunc(keys, func(key string) bool { return s.keys[key].kind != option[1] })
		default:
			s.unsupported("SCAN", args)
		}
	}
	return []any{"0", array(keys)}
}

// matches reports whether key matches a glob without character classes.
func (s *Server) matches(glob, key string) bool {
	for ; glob != ""; glob, key = glob[1:], key[1:] {
		switch glob[0] {
		case '*':
			for i := range len(key) + 1 {
				if s.matches(glob[1:], key[i:]) {
					return true
				}
			}
			return false
		case '[', '?':
			s.unsupported("SCAN MATCH", []string{glob})
		case '\\':
			glob = glob[1:]
		}
		if key == "" || key[0] != glob[0] {
			return false
		}
	}
	return key == ""
}
