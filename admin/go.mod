module github.com/pawl-lock/pawl/admin

go 1.26.0

require (
	github.com/pawl-lock/pawl v0.0.0-20261231122513-1e8f2c30474f
	maragu.dev/gomponents v1.2.0
)

replace github.com/pawl-lock/pawl => ..
