module github.com/pawl-lock/pawl/zklock

go 1.26

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/pawl-lock/pawl v0.0.0-20270103090649-23d6dba22e3f
)

replace github.com/pawl-lock/pawl => ..
