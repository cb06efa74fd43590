package redismodel

import "slices"

func rpush(s *Server, args []string) any {
	v := s.write(args[0], "list")
	v.items = append(v.items, args[1:]...)
	return int64(len(v.items))
}

func lrange(s *Server, args []string) any {
	return array(between(s.read(args[0], "list").items, args[1], args[2]))
}

func lindex(s *Server, args []string) any {
	items := s.read(args[0], "list").items
	i := int(parseInt(args[1]))
	if i < 0 {
		i += len(items)
	}
	if i < 0 || i >= len(items) {
		return nil
	}
	return items[i]
}

func lpos(s *Server, args []string) any {
	return indexReply(slices.Index(s.read(args[0], "list").items, args[1]))
}

func lpop(s *Server, args []string) any {
	v := s.read(args[0], "list")
	if len(v.items) == 0 {
		return nil
	}
	first := v.items[0]
	v.items = v.items[1:]
	return first
}

func lrem(s *Server, args []string) any {
	v := s.read(args[0], "list")
	limit := parseInt(args[1])
	if limit < 0 {
		s.unsupported("LREM", args)
	}
	var removed int64
	v.items = slices.DeleteFunc(v.items, func(item string) bool {
		remove := item == args[2] && (limit == 0 || removed < limit)
		removed += oneIf(remove)
		return remove
	})
	return removed
}
