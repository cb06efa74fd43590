module github.com/pawl-lock/pawl/zklock

go 1.27.0

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/pawl-lock/pawl v0.0.0-20270110155133-43ba90a8d242
)

require golang.org/x/text v0.45.0 // indirect

replace github.com/pawl-lock/pawl => ..
