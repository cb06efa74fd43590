package main

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

// A usageReader returns what a server has done since it started, as totals of the figures of a fleet.
type usageReader func(context.Context) (figures, error)

// openUsage connects to the counters of Redis, PostgreSQL or MariaDB.
func (b *backend) openUsage() (usageReader, io.Closer, error) {
	if b.isRedis() {
		client := redis.NewClient(&redis.Options{Addr: b.hosts[0]})
		return func(ctx context.Context) (figures, error) { return redisUsage(ctx, client) }, client, nil
	}
	db, err := sql.Open(b.sqlDriver, b.dsn)
	read := mysqlUsage
	if b.kind == "postgres" {
		read = postgresUsage
	}
	return func(ctx context.Context) (figures, error) { return read(ctx, db) }, db, err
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
	var statements, writes, sessions float64
	var pids string
	err := db.QueryRowContext(ctx, `SELECT (SELECT sum(calls)::bigint FROM pg_stat_statements),
		txid_snapshot_xmax(txid_current_snapshot()), string_agg(pid::text, ' '),
		count(*) FILTER (WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()) FROM pg_stat_activity`).
		Scan(&statements, &writes, &pids, &sessions)
	if err != nil {
		return nil, err
	}
	used := figures{fleetCommands: statements, fleetWrites: writes, fleetSessions: sessions}
	for pid := range strings.FieldsSeq(pids) {
		if micros, ok := processorTime(pid); ok {
			used[fleetServerTime] += micros
		}
	}
	return used, nil
}

func mysqlUsage(ctx context.Context, db *sql.DB) (figures, error) {
	var statements, sessions float64
	var pidFile string
	err := db.QueryRowContext(ctx, `SELECT SUM(IF(variable_name = 'QUESTIONS', variable_value, 0)),
		SUM(IF(variable_name = 'THREADS_CONNECTED', variable_value - 1, 0)), @@pid_file
		FROM information_schema.global_status`).Scan(&statements, &sessions, &pidFile)
	if err != nil {
		return nil, err
	}
	pid, err := os.ReadFile(pidFile)
	if err != nil {
		return nil, err
	}
	used := figures{fleetCommands: statements, fleetSessions: sessions}
	if micros, ok := processorTime(strings.TrimSpace(string(pid))); ok {
		used[fleetServerTime] = micros
	}
	return used, nil
}

// processorTime returns how long the threads of a process have run. It reports false if that has ended, or the system is
// not Linux. The times in the file stat would be too coarse for a hundred processes.
func processorTime(pid string) (micros float64, ok bool) {
	threads, _ := filepath.Glob("/proc/" + pid + "/task/*/schedstat")
	for _, thread := range threads {
		stat, _ := os.ReadFile(thread) // A thread that has ended is left out.
		var nanos float64
		if _, err := fmt.Sscan(string(stat), &nanos); err == nil {
			micros += nanos / 1000
		}
	}
	return micros, micros > 0
}
