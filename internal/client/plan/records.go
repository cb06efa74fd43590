package plan

import (
	"strings"
	"time"
)

// Record is a kind of result that a schedule keeps in the backend.
type Record uint8

const (
	NoRecord      Record = iota
	TickRecord           // NAME@tick, with the tick in RFC 3339
	ZoneRecord           // NAME@zone
	HistoryRecord        // @job:NAME
)

// RecordOf returns which record of a schedule a name has the form of.
func RecordOf(name string) Record {
	if strings.HasPrefix(name, "@job:") {
		return HistoryRecord
	}
	at := strings.LastIndexByte(name, '@')
	if at < 0 {
		return NoRecord
	}
	if name[at+1:] == "zone" {
		return ZoneRecord
	}
	if _, err := time.Parse(time.RFC3339Nano, name[at+1:]); err == nil {
		return TickRecord
	}
	return NoRecord
}
