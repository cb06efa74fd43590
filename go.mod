module github.com/pawl-lock/pawl

go 1.27.0

require golang.org/x/text v0.45.0
