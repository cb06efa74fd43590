module github.com/pawl-lock/pawl/zklock

go 1.26

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/pawl-lock/pawl v0.0.0-20261230043455-dfe294c4702b
)

replace github.com/pawl-lock/pawl => ..
