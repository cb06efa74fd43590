module github.com/pawl-lock/pawl/admin

go 1.27.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270110155133-43ba90a8d242
	maragu.dev/gomponents v1.4.0
)

replace github.com/pawl-lock/pawl => ..
