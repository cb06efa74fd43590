package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file reads what a primary reports about itself, with INFO and CONFIG. From that a quorum learns whether a member
// has restarted, and what data it keeps over a restart.

// info reads INFO, or a section of it.
func (do node) info(section ...string) (map[string]string, error) {
	r, err := do("INFO", section...)
	return parseInfo(r.String()), err
}

func parseInfo(text string) map[string]string {
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields
}

// infoField returns one field of a reply of INFO, or "". Unlike parseInfo it does not allocate.
func infoField(text, name string) string {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, name); ok && strings.HasPrefix(rest, ":") {
			return strings.TrimSpace(rest[1:])
		}
	}
	return ""
}

// config reads a setting; "?" if the user may not.
func (do node) config(name string) string {
	r, _ := do("CONFIG", "GET", name)
	value := r.At(1).Value // RESP2
	switch m := r.Value.(type) {
	case map[string]any:
		value = m[name]
	case map[any]any:
		value = m[name]
	}
	return fmt.Sprint(cmp.Or(value, "?"))
}

// Incarnation is driver.Incarnated: the server's run id, and how long it runs. The server is not believed to keep
// anything over a restart, nor over a promotion: a replica that became the primary is a new incarnation, and does
// not know since when, so that its age is 0. The server counts by its wall clock: one that is set forward after a
// restart makes it look older than it is.
func (s *Server) Incarnation(ctx context.Context) (id string, age time.Duration, err error) {
	do, err := s.only(ctx)
	if err != nil {
		return "", 0, err
	}
	r, err := do("INFO")
	if err != nil {
		return "", 0, err
	}
	return ParseIncarnation(r.String())
}

// ParseIncarnation is Incarnation for a reply of INFO with the sections server and replication. raise.lua of package
// redislock passes on only the fields that are read here.
func ParseIncarnation(text string) (id string, age time.Duration, err error) {
	run, uptime := infoField(text, "run_id"), infoField(text, "uptime_in_seconds")
	if run == "" {
		return "", 0, fmt.Errorf("redis: INFO has no run_id: %w", errors.ErrUnsupported)
	}
	if strings.Trim(infoField(text, "master_replid2"), "0") != "" { // it was a replica
		return run + " " + infoField(text, "master_replid"), 0, nil
	}
	seconds, err := strconv.ParseInt(uptime, 10, 64)
	if err != nil || seconds < 0 {
		return "", 0, fmt.Errorf("redis: INFO reports an uptime of %q", uptime)
	}
	// Redis subtracts two clock readings that are cut to whole seconds, so it reports up to a second too much.
	return run, time.Duration(max(seconds-1, 0)) * time.Second, nil
}

// Survey is driver.Surveyed. It sends INFO, and CONFIG GET if the user may: without it, Keeps is unknown.
func (s *Server) Survey(ctx context.Context) (driver.Survey, error) {
	out := driver.Survey{Replicas: -1}
	do, err := s.only(ctx)
	if err != nil {
		return out, err
	}
	if c, ok := s.client.(interface{ Addr() string }); ok {
		out.Host, _, _ = net.SplitHostPort(c.Addr())
	}

	info, err := do.info()
	if err != nil {
		return out, err
	}
	if n, err := strconv.Atoi(info["connected_slaves"]); err == nil {
		out.Replicas = n
	}
	out.Keeps = do.keeps(info)
	return out, nil
}

// keeps returns which writes of a server survive a crash.
func (do node) keeps(info map[string]string) driver.Keeps {
	if info["aof_enabled"] == "1" {
		switch fsync := do.config("appendfsync"); {
		case fsync == "?":
			return driver.KeepsUnknown
		case fsync == "always" && !do.pausesSync():
			return driver.KeepsAll
		}
		return driver.KeepsMost
	}

	switch do.config("save") {
	case "?":
		return driver.KeepsUnknown
	case "":
		return driver.KeepsNothing
	}
	return driver.KeepsMost
}
