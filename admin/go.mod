module github.com/pawl-lock/pawl/admin

go 1.26.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270102222758-fcd7018e4567
	maragu.dev/gomponents v1.2.0
)

replace github.com/pawl-lock/pawl => ..
