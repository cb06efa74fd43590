module github.com/pawl-lock/pawl/zklock

go 1.26

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/pawl-lock/pawl v0.0.0-20261230232430-e7b01e00fc45
)

replace github.com/pawl-lock/pawl => ..
