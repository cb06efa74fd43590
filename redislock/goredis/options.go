package goredis

import "log/slog"

// Options are those of [New] and [NewRedisson]. The zero value, like nil, is the default. It is the same type as
// Options of package redislock, which a program need not import.
type Options = struct {
	// Prefix is put before every name: a namespace, at most 1024 bytes. The default is "pawl:" for New, so that no lock
	// is ever a key of the application's, and none for NewRedisson, so that Java sees exactly the name that pawl was
	// given. For NewRedisson, set only the prefix of Redisson's NameMapper: with any other, the two do not exclude each
	// other.
	//
	// For New, keys that begin with the prefix and "{" are pawl's, so the application must have none. If it has the key
	// of the prefix and "clock", pawl leaves that as it is, unless it has 16 or 17 digits and a TTL, like pawl's own.
	Prefix string

	// Fenced, for NewRedisson, takes the tokens of mutexes and fair mutexes from the counter of Redisson's fenced lock,
	// one for each hold, so that both clients number their holds together. By default pawl numbers for itself. All
	// clients of a name must agree on it.
	//
	// That counter does not follow the clock. If the server loses it, tokens start again at 1, and a resource that has
	// seen higher ones refuses every holder until the tokens are raised.
	Fenced bool

	// Replicas is how many replicas must confirm a hold before it counts (WAIT). They have a tenth of the TTL for that,
	// at least 50 ms and at most a second. A hold that fewer have confirmed is released, and the error matches
	// driver.ErrNotDone. The result of a Once, a tick, a minimum hold, a raised token and a new limit wait for the
	// replicas too. If too few confirm one, it stays at the primary, and the error says that the outcome is unknown.
	// A hold then survives a failover to any replica that confirmed it. That is not consensus: docs/operations/redis.md says what
	// can still be lost.
	//
	// With the default of 0, one replica confirms while the primary has any online and WAIT works. If the only replica
	// takes longer than 250 ms, the hold stands, and none waits until that replica has caught up. Renewals do not wait.
	//
	// With 1 or more, renewals wait too, and without enough replicas nothing is granted or renewed. With -1 nothing
	// waits, which saves each acquisition the round trip to a replica, and a failover may lose the latest holds.
	Replicas int

	// AllowRepeats lets a Once, a job and an idempotency key work on a server that may evict their results: one with an
	// allkeys-* policy, or with shards behind a proxy and any policy that evicts. They can then run twice. By default they
	// fail there with driver.ErrInvalid once the server has evicted a key.
	AllowRepeats bool

	// NoMessages says that the server, or a proxy in between, has no SUBSCRIBE and PUBLISH. The driver notices by
	// itself when they are refused; a proxy that just closes the connection needs the option. Waiters then poll every
	// 50 to 500 ms.
	NoMessages bool

	// NoMerging keeps every script to one name, with its keys in one slot. By default several names share a script
	// under load and in renewals, but only after probes have shown that one server holds all keys. Set it for a proxy
	// that routes some keys elsewhere by rules other than their hash, such as by prefix.
	//
	// Such a driver, like one whose user may not run INFO, keeps the last token of each name instead of one for all
	// names. If the clients of a name differ in this, its tokens rise only while the server's clock is not set back.
	NoMerging bool

	// Logger gets one warning when the server turns out to allow no messages. Default slog.Default().
	Logger *slog.Logger
}

// PlainOptions are those of [NewPlain]. The zero value, like nil, is the default. It is the same type as Options of
// package plain, which a program need not import.
type PlainOptions = struct {
	// Prefix is put before every name, such as "mutex:" for redis-semaphore, or "job-lock:default:" for ShedLock. The
	// default is none: the name is the key. Clients exclude each other only if they compute the same key. Every string
	// key that begins with the prefix counts as a lock, so a force-release can delete the application's data if that has
	// a TTL.
	Prefix string

	// SpringRegistry is the registry key of a Spring RedisLockRegistry (without Prefix, if that is set too). It is put
	// before every name with a colon, and each release is published for Spring's waiters, in the way of all its versions.
	SpringRegistry string

	// Fenced gives each hold a token, counted in a key beside the lock. Only pawl's clients count there: a hold of any
	// other client has no number, so a token says nothing about the holds of others. It is for names whose holders are
	// all pawl's, or whose resource takes requests with a token only. All of pawl's clients of a name must agree on it.
	// By default tokens are 0.
	Fenced bool

	// Replicas is how many replicas must confirm a hold, as in redislock.Options. By default one does while the primary
	// has any online, and with -1 none does.
	Replicas int

	// NoMessages says that the server, or a proxy in between, has no SUBSCRIBE and PUBLISH, so that waiters only poll.
	// It is as in redislock.Options.
	NoMessages bool

	// NoMerging keeps every script to one name, for a proxy that routes keys by other rules than their hash. It is as
	// in redislock.Options.
	NoMerging bool

	// Logger gets one warning when the server allows no messages. Default slog.Default().
	Logger *slog.Logger
}
