module github.com/pawl-lock/pawl/admin

go 1.26.0

require (
	github.com/pawl-lock/pawl v0.0.0-20261231195938-d68679b0ccf2
	maragu.dev/gomponents v1.2.0
)

replace github.com/pawl-lock/pawl => ..
