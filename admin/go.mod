module github.com/pawl-lock/pawl/admin

go 1.27.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270110080037-473b8832a60d
	maragu.dev/gomponents v1.4.0
)

replace github.com/pawl-lock/pawl => ..
