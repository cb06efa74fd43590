module github.com/pawl-lock/pawl/admin

go 1.26.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270104232203-00b06e794137
	maragu.dev/gomponents v1.2.0
)

replace github.com/pawl-lock/pawl => ..
