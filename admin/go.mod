module github.com/pawl-lock/pawl/admin

go 1.26.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270105215938-0a80ab1d184a
	maragu.dev/gomponents v1.2.0
)

replace github.com/pawl-lock/pawl => ..
