module github.com/pawl-lock/pawl/redislock

go 1.27.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270110155133-43ba90a8d242
	github.com/redis/rueidis v1.0.80
)

require (
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)

replace github.com/pawl-lock/pawl => ..
