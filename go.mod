module github.com/pawl-lock/pawl

go 1.26

require golang.org/x/text v0.23.0
