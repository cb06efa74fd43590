package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
)

// describeClients returns a list of the clients on the page, with their versions and settings.
func describeClients() string {
	var lines []string
	for _, c := range []struct{ name, module, settings string }{
		{"pawl", "", "default options, over rueidis or database/sql unless the row names another library"},
		{"rueidislock", "github.com/redis/rueidis", "one key per lock"},
		{"bsm/redislock", "github.com/bsm/redislock", "retries every 10 ms; does not renew"},
		{"redsync", "github.com/go-redsync/redsync/v4", "its default retry delay of 50 to 250 ms; does not renew"},
		{tableLock, "", "`INSERT` and `DELETE` of a row, over 64 connections; no expiry"},
		{"GET_LOCK, pg_advisory_lock", "", "one connection per goroutine, opened beforehand"},
		{"concurrency.Mutex", "go.etcd.io/etcd/client/v3", "one session per waiter, opened beforehand"},
		{"go-zookeeper Lock", "github.com/go-zookeeper/zk", "one connection per process"},
	} {
		name := strings.TrimSpace(c.name + " " + moduleVersion(c.module))
		lines = append(lines, fmt.Sprintf("- %s: %s.", name, c.settings))
	}
	return strings.Join(lines, "\n")
}

// moduleVersion returns the version of a dependency of this program, or "".
func moduleVersion(path string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, d := range info.Deps {
			if d.Path == path {
				return d.Version
			}
		}
	}
	return ""
}

func describeMachine() string {
	processor := runtime.GOARCH
	text, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			processor = strings.TrimSpace(value)
		}
	}
	return fmt.Sprintf("%s, %d cores, %s, %s", processor, runtime.NumCPU(), runtime.GOOS, runtime.Version())
}

// queryVersion returns the server's version number, or "" if it does not tell.
func (b *backend) queryVersion() (version string) {
	switch {
	case b.isRedis():
		_, version, _ = strings.Cut(exchange(b.hosts[0], "INFO server\r\nQUIT\r\n"), "redis_version:")
	case b.kind == "zk":
		_, version, _ = strings.Cut(exchange(b.hosts[0], "srvr"), "version: ")
	case b.kind == "etcd":
		if resp, err := http.Get("http://" + b.hosts[0] + "/version"); err == nil {
			defer resp.Body.Close()
			var v struct{ Etcdserver string }
			json.NewDecoder(resp.Body).Decode(&v)
			version = v.Etcdserver
		}
	case b.dsn != "":
		if db, isMySQL, err := openDB(b.url); err == nil {
			defer db.Close()
			query := "SHOW server_version"
			if isMySQL {
				query = "SELECT version()"
			}
			db.QueryRow(query).Scan(&version)
		}
	}
	return version[:len(version)-len(strings.TrimLeft(version, "0123456789."))]
}

// exchange sends a request and returns all that the server sends until it closes the connection.
func exchange(addr, request string) string {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return ""
	}
	defer conn.Close()
	io.WriteString(conn, request)
	response, _ := io.ReadAll(conn)
	return string(response)
}
