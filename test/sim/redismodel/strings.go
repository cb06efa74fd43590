package redismodel

import (
	"cmp"
	"strings"
)

func get(s *Server, args []string) any {
	if v := s.read(args[0], "string"); v.kind != "" {
		return v.text
	}
	return nil
}

func set(s *Server, args []string) any {
	old := s.find(args[0])
	v := &value{kind: "string", text: args[1]}
	skip, returnOld := false, false
	for i := 2; i < len(args); i++ {
		switch option := strings.ToUpper(args[i]); option {
		case "NX":
			skip = old != nil
		case "XX":
			skip = old == nil
		case "GET":
			returnOld = true
		case "KEEPTTL":
			v.expires = cmp.Or(old, v).expires
		case "PX", "EX":
			i++
			ttl := parseInt(args[i])
			if ttl <= 0 {
				refuse("ERR invalid expire time in 'set' command")
			}
			if option == "EX" {
				ttl *= 1000
			}
			v.expires = s.now.UnixMilli() + ttl
		default:
			s.unsupported("SET", args)
		}
	}
	var reply any
	if returnOld {
		reply = get(s, args)
	} else if !skip {
		reply = status("OK")
	}
	if !skip {
		s.keys[args[0]] = v
	}
	return reply
}

func (s *Server) add(key string, n int64) int64 {
	v := s.write(key, "string")
	sum := parseInt(cmp.Or(v.text, "0")) + n
	v.text = formatInt(sum)
	return sum
}
