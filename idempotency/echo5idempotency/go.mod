module github.com/pawl-lock/pawl/idempotency/echo5idempotency

go 1.27.0

require (
	github.com/labstack/echo/v5 v5.5.0
	github.com/pawl-lock/pawl v0.0.0-20270110155133-43ba90a8d242
)

require golang.org/x/time v0.15.0 // indirect

replace github.com/pawl-lock/pawl => ../..
