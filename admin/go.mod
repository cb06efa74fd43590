module github.com/pawl-lock/pawl/admin

go 1.27.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270108222700-b07ab30d96ef
	maragu.dev/gomponents v1.4.0
)

replace github.com/pawl-lock/pawl => ..
