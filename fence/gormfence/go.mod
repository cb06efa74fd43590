module github.com/pawl-lock/pawl/fence/gormfence

go 1.27.0

require (
	github.com/pawl-lock/pawl v0.0.0-20270110155133-43ba90a8d242
	gorm.io/gorm v1.31.2
)

require (
	github.com/jinzhu/inflection v1.0.0 // indirect
	github.com/jinzhu/now v1.1.5 // indirect
	golang.org/x/text v0.45.0 // indirect
)

replace github.com/pawl-lock/pawl => ../..
