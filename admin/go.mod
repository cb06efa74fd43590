module github.com/pawl-lock/pawl/admin

go 1.27.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270108191420-7b2c1b4e9551
	maragu.dev/gomponents v1.4.0
)

replace github.com/pawl-lock/pawl => ..
