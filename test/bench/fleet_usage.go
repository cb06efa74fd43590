package main

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

// A usageReader returns what a server has done since it started, as totals of the figures of a fleet.
type usageReader func(context.Context) (figures, error)

// openUsage connects to the counters of Redis or PostgreSQL.
func (b *backend) openUsage() (usageReader, io.Closer, error) {
	if b.isRedis() {
		client := redis.NewClient(&redis.Options{Addr: b.hosts[0]})
		return func(ctx context.Context) (figures, error) { return redisUsage(ctx, client) }, client, nil
	}
	db, err := sql.Open(b.sqlDriver, b.dsn)
	return func(ctx context.Context) (figures, error) { return postgresUsage(ctx, db) }, db, err
}

func redisUsage(ctx context.Context, client *redis.Client) (figures, error) {
	info, err := client.Info(ctx, "all").Result()
	if err != nil {
		return nil, err
	}
	used := figures{}
	for line := range strings.FieldsSeq(info) {
		name, value, _ := strings.Cut(line, ":")
		value, _, _ = strings.Cut(strings.TrimPrefix(value, "calls="), ",")
		x, _ := strconv.ParseFloat(value, 64) // The lines below have numbers.
		switch name {
		case "total_commands_processed":
			used[fleetCommands] = x
		case "cmdstat_eval", "cmdstat_evalsha":
			used[fleetScripts] += x
		case "used_cpu_sys", "used_cpu_user":
			used[fleetServerTime] += x * 1e6
		}
	}
	return used, nil
}

// postgresUsage counts the writes by transaction IDs: a transaction gets one when it first changes or locks a row.
func postgresUsage(ctx context.Context, db *sql.DB) (figures, error) {
	var statements, writes float64
	var pids string
	err := db.QueryRowContext(ctx, `SELECT (SELECT sum(calls)::bigint FROM pg_stat_statements),
		txid_snapshot_xmax(txid_current_snapshot()), (SELECT string_agg(pid::text, ' ') FROM pg_stat_activity)`).
		Scan(&statements, &writes, &pids)
	if err != nil {
		return nil, err
	}
	used := figures{fleetCommands: statements, fleetWrites: writes}
	for pid := range strings.FieldsSeq(pids) {
		if micros, ok := processorTime(pid); ok {
			used[fleetServerTime] += micros
		}
	}
	return used, nil
}

// processorTime returns how long a process has run. It reports false if that has ended, or the system is not Linux.
func processorTime(pid string) (micros float64, ok bool) {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		return 0, false
	}
	const utime, stime, microsPerTick = 11, 12, 10_000 // The fields are counted after the name: see proc(5).
	_, afterName, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(afterName)
	if len(fields) <= stime {
		return 0, false
	}
	var user, system float64
	_, err = fmt.Sscan(fields[utime]+" "+fields[stime], &user, &system)
	return (user + system) * microsPerTick, err == nil
}
