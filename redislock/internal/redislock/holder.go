package redislock

import (
	"encoding/json"
	"sync/atomic"

	"github.com/pawl-lock/pawl/driver"
)

// holderEncoder encodes the description that is stored with a hold or a waiter. Most requests have the same as the one
// before. It is safe for concurrent use.
type holderEncoder struct{ last atomic.Pointer[encodedHolder] }

type encodedHolder struct {
	who  driver.Holder
	json string
}

func (e *holderEncoder) encode(who *driver.Holder) string {
	last := e.last.Load()
	if last == nil || last.who != *who {
		text, _ := json.Marshal(who) // plain fields always marshal
		last = &encodedHolder{*who, string(text)}
		e.last.Store(last)
	}
	return last.json
}

// decodeHolder returns the zero Holder for a description that is missing or cannot be read.
func decodeHolder(stored string) (who driver.Holder) {
	if stored != "" {
		json.Unmarshal([]byte(stored), &who)
	}
	return who
}
