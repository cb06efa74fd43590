module github.com/pawl-lock/pawl/cronlock

go 1.27.0

require (
	github.com/go-co-op/gocron/v2 v2.23.2
	github.com/google/uuid v1.6.0
	github.com/pawl-lock/pawl v0.0.0-20270110155133-43ba90a8d242
	github.com/robfig/cron/v3 v3.0.1
)

require github.com/jonboulle/clockwork v0.5.0 // indirect

replace github.com/pawl-lock/pawl => ..
