package doctor

import (
	"fmt"
	"testing"
)

func TestParseStandbyNames(t *testing.T) {
	for setting, want := range map[string]string{
		``:                               `0 []`,
		`*`:                              `1 ["*"]`,
		`East, west`:                     `1 ["east" "west"]`,
		`2, any1`:                        `1 ["2" "any1"]`,
		`2(a,b)`:                         `2 ["a" "b"]`,
		` ANY 3 ( * )`:                   `3 ["*"]`,
		`FIRST 1 ("db-1", "a, (""b"")")`: `1 ["db-1" "a, (\"b\")"]`,
	} {
		needed, names := parseStandbyNames(setting)
		if got := fmt.Sprintf("%d %q", needed, names); got != want {
			t.Errorf("%s: got %s, want %s", setting, got, want)
		}
	}
}
