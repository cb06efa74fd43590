package dial

import (
	"strings"
	"testing"
)

// Whatever stands around a secret in a URL, no error repeats it.
func FuzzRead(f *testing.F) {
	const secret = "s3cretw0rd"
	f.Add("redis://user:/", "@host")
	f.Add("redis://:", "@host/db")
	f.Add("redis+sentinel://host/?sentinel_password=", "")
	f.Add("redis+cluster://user:1/", "")
	f.Add("unix://user:", "@socket?x")
	f.Fuzz(func(t *testing.T, before, behind string) {
		if _, err := Read(before + secret + behind); err != nil && strings.Contains(err.Error(), secret) {
			t.Error(err)
		}
	})
}
