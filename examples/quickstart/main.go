package main

import (
	"context"
	"log"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/redis/go-redis/v9"
)

var redisAddr = "localhost:6379"

func main() {
	client := redis.NewClient(&redis.Options{Addr: redisAddr})
	locks := pawl.New(goredis.New(client, nil))
	defer locks.Close()

	report := locks.With(pawl.Options{Wait: 2 * time.Second}).Mutex("report")
	err := report.Do(context.Background(), func(ctx context.Context) error {
		log.Print("one process at a time gets here") // ctx is cancelled if the lock is lost
		return nil
	})
	if err != nil {
		log.Fatal(err) // for example, the lock stayed busy or Redis is down
	}
}
