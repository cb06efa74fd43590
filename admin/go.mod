module github.com/pawl-lock/pawl/admin

go 1.26.0

require (
	github.com/pawl-lock/pawl v0.0.0-20261230232430-e7b01e00fc45
	maragu.dev/gomponents v1.2.0
)

replace github.com/pawl-lock/pawl => ..
