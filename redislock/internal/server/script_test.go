package server

import "testing"

func TestScriptsAreSentWithoutCommentLines(t *testing.T) {
	for lua, want := range map[string]string{
		"-- first\na()\n":                "a()\n",
		"a()\n\n\t-- one\n-- two\nb()\n": "a()\nb()\n",
		"a()\n-- one\n\nb()\n\n":         "a()\n\nb()\n\n",
		"a('--') -- stays\n":             "a('--') -- stays\n",
		"a()\r\n  -- one\r\nb()":         "a()\r\nb()",
	} {
		if got := withoutComments(lua); got != want {
			t.Errorf("%q: got %q, want %q", lua, got, want)
		}
	}
}
