module github.com/pawl-lock/pawl/admin

go 1.26.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270102000854-93ca415a151c
	maragu.dev/gomponents v1.2.0
)

replace github.com/pawl-lock/pawl => ..
