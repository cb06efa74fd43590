module github.com/pawl-lock/pawl/redislock/goredis

go 1.27.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270110155133-43ba90a8d242
	github.com/pawl-lock/pawl/redislock v0.0.0-20270110155133-43ba90a8d242
	github.com/redis/go-redis/v9 v9.24.1
	github.com/redis/rueidis v1.0.80
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	go.uber.org/atomic v1.12.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)

replace github.com/pawl-lock/pawl => ../..

replace github.com/pawl-lock/pawl/redislock => ..
