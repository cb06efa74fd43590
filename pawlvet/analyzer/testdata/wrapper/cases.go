package wrapper

import (
	"sync"
	"time"
)

type cache interface {
	SetNX(key string, value any, ttl time.Duration) (bool, error)
	Delete(key string) error
}

func run(c cache, running *sync.Map) {
	if ok, _ := c.SetNX("job", 1, time.Minute); ok {
		defer c.Delete("job") // want `plain-del`
		defer running.Delete("job")
	}
}
