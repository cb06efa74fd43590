package redismodel

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// members returns those of a sorted set, in order.
func (v *value) members() []string {
	return slices.SortedFunc(maps.Keys(v.scores), func(a, b string) int {
		return cmp.Or(cmp.Compare(v.scores[a], v.scores[b]), cmp.Compare(a, b))
	})
}

// scoredBetween returns the members from one score to another. A bound that begins with "(" is exclusive.
func (v *value) scoredBetween(lowest, highest string) []string {
	lowest, openLow := strings.CutPrefix(lowest, "(")
	highest, openHigh := strings.CutPrefix(highest, "(")
	low, high := parseFloat(lowest), parseFloat(highest)
	return slices.DeleteFunc(v.members(), func(member string) bool {
		score := v.scores[member]
		return score < low || score > high || openLow && score == low || openHigh && score == high
	})
}

func (v *value) withScores(members []string) []string {
	var pairs []string
	for _, member := range members {
		pairs = append(pairs, member, formatFloat(v.scores[member]))
	}
	return pairs
}

func (v *value) remove(members []string) int64 {
	before := len(v.scores)
	for _, member := range members {
		delete(v.scores, member)
	}
	return int64(before - len(v.scores))
}

func zadd(s *Server, args []string) any {
	flags := map[string]bool{}
	pairs := args[1:]
	for slices.Contains([]string{"NX", "XX", "GT", "LT", "CH"}, pairs[0]) {
		flags[pairs[0]] = true
		pairs = pairs[1:]
	}
	if len(pairs)%2 != 0 {
		s.unsupported("ZADD", args)
	}
	v := s.write(args[0], "zset")
	var counted int64
	for pair := range slices.Chunk(pairs, 2) {
		score := parseFloat(pair[0])
		old, exists := v.scores[pair[1]]
		keepOld := flags["NX"] || flags["GT"] && score <= old || flags["LT"] && score >= old
		if exists && keepOld || !exists && flags["XX"] {
			continue
		}
		v.scores[pair[1]] = score
		counted += oneIf(!exists || flags["CH"] && score != old)
	}
	return counted
}

func zscore(s *Server, args []string) any {
	if score, ok := s.read(args[0], "zset").scores[args[1]]; ok {
		return formatFloat(score)
	}
	return nil
}

func zcard(s *Server, args []string) any { return int64(len(s.read(args[0], "zset").scores)) }

func zcount(s *Server, args []string) any {
	return int64(len(s.read(args[0], "zset").scoredBetween(args[1], args[2])))
}

func zrank(s *Server, args []string) any {
	return indexReply(slices.Index(s.read(args[0], "zset").members(), args[1]))
}

func zrem(s *Server, args []string) any { return s.read(args[0], "zset").remove(args[1:]) }

func zremrangebyscore(s *Server, args []string) any {
	v := s.read(args[0], "zset")
	return v.remove(v.scoredBetween(args[1], args[2]))
}

func zremrangebyrank(s *Server, args []string) any {
	v := s.read(args[0], "zset")
	return v.remove(between(v.members(), args[1], args[2]))
}

func zrangebyscore(s *Server, args []string) any {
	return zrange(s, append(slices.Clip(args), "BYSCORE"))
}

func zrange(s *Server, args []string) any {
	byScore, withScores := false, false
	offset, count := 0, -1
	for i := 3; i < len(args); i++ {
		switch strings.ToUpper(args[i]) {
		case "BYSCORE":
			byScore = true
		case "WITHSCORES":
			withScores = true
		case "LIMIT":
			offset = int(parseInt(args[i+1]))
			count = int(parseInt(args[i+2]))
			i += 2
		default:
			s.unsupported("ZRANGE", args)
		}
	}
	v := s.read(args[0], "zset")
	var members []string
	if byScore {
		members = v.scoredBetween(args[1], args[2])
	} else {
		members = between(v.members(), args[1], args[2])
	}
	members = members[min(offset, len(members)):]
	if count >= 0 {
		members = members[:min(count, len(members))]
	}
	if withScores {
		members = v.withScores(members)
	}
	return array(members)
}
