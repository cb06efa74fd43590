package main

import (
	"context"
	"log"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/redis/go-redis/v9"
)

func main() {
	client := redis.NewClient(&redis.Options{Addr: "localhost:6379"})
	locks := pawl.New(goredis.New(client, nil))
	defer locks.Close()

	err := locks.Mutex("report").Do(context.Background(), func(ctx context.Context) error {
		log.Print("one process at a time gets here") // ctx is cancelled if the lock is lost
		return nil
	})
	if err != nil {
		log.Print(err)
	}
}
