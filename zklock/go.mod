module github.com/pawl-lock/pawl/zklock

go 1.26

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/pawl-lock/pawl v0.0.0-20270104152949-82bc7c0cbd4a
)

replace github.com/pawl-lock/pawl => ..
