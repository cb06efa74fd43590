package redigo

import "github.com/gomodule/redigo/redis"

func Lock(conn redis.Conn, key string) (bool, error) {
	reply, err := redis.String(conn.Do("SET", key, 1, "EX", 10, "NX")) // want `unhandled-nil`
	if err != nil {
		return false, err
	}
	return reply == "OK", nil
}

func Unlock(conn redis.Conn, key string) { conn.Do("del", key) } // want `plain-del`

func undecoded(conn redis.Conn) (bool, error) {
	reply, err := conn.Do("SET", "a", 1, "EX", 10, "NX") // nil, nil if the key exists
	return reply != nil, err
}

func twoCommands(conn redis.Conn) {
	if n, _ := redis.Int(conn.Do("SETNX", "b", 1)); n == 1 { // want `setnx-expire`
		conn.Do("EXPIRE", "b", 10)
		defer conn.Do("DEL", "b") // want `plain-del`
	}
}

func setWithTTL(conn redis.Conn, key string) bool {
	ok, _ := redis.Bool(conn.Do("SETNX", key, 1)) // want `setnx-expire`
	if ok {
		conn.Do("EXPIRE", key, 10)
	}
	return ok
}

func TryLockJob(conn redis.Conn) bool { return setWithTTL(conn, "job") }

type Pool struct{ conn redis.Conn }

func (p Pool) PoolLock(key string) bool {
	reply, _ := p.conn.Do("SET", key, 1, "EX", 10, "NX")
	return reply != nil
}

func (p Pool) UnPoolLock(key string) { p.conn.Do("DEL", key) } // want `plain-del`

func argumentsInASlice(conn redis.Conn, seconds int) {
	args := []any{"c", 1, "NX"}
	if seconds > 0 {
		args = append(args, "EX", seconds)
	}
	if reply, _ := conn.Do("SET", args...); reply != nil {
		defer conn.Do("DEL", "c") // want `plain-del`
	}
}

func argumentsAdded(conn redis.Conn) {
	args := redis.Args{}.Add("d", 1)
	args = args.Add("EX", 10).Add("NX")
	if reply, _ := conn.Do("SET", args...); reply != nil {
		defer conn.Do("DEL", "d") // want `plain-del`
	}
}

func perhapsNX(conn redis.Conn, onlyNew bool) {
	args := []any{"e", 1}
	if onlyNew {
		args = append(args, "NX")
	}
	conn.Do("SET", args...)
	defer conn.Do("DEL", "e")
}

func tryLockOrSetExpiry(conn redis.Conn) {
	conn.Send("SETNX", "f", 1)
	conn.Send("EXPIRE", "f", 10, "NX") // leaves the holder's expiry alone
}
