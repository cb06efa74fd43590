module github.com/pawl-lock/pawl/admin

go 1.27.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270110114932-8be017a20a30
	maragu.dev/gomponents v1.4.0
)

replace github.com/pawl-lock/pawl => ..
