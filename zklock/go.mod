module github.com/pawl-lock/pawl/zklock

go 1.26

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/pawl-lock/pawl v0.0.0-20270101133931-0ce2b55d2ec5
)

replace github.com/pawl-lock/pawl => ..
