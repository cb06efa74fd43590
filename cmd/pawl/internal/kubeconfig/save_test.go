package kubeconfig

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"go.yaml.in/yaml/v3"
)

// afterSave returns the text of a kubeconfig after the tokens of its user u were saved.
func afterSave(t *testing.T, text string) []byte {
	t.Helper()
	login := &oidcLogin{file: filepath.Join(t.TempDir(), "config"), user: "u"}
	if err := os.WriteFile(login.file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	want := tokens{ID: "new-id", Refresh: "new-refresh"}
	if err := login.save(want); err != nil {
		t.Fatalf("%v:\n%s", err, text)
	}
	saved, _ := os.ReadFile(login.file)
	var f file
	if err := decode(saved, &f); err != nil || f.Users[0].User.AuthProvider.tokens() != want {
		t.Errorf("VIOLATION: the tokens are lost (%v):\n%s", err, saved)
	}
	return saved
}

func TestSaveChangesNoOtherValue(t *testing.T) {
	const users = `first: &shared ""
users: [{name: u, user: {auth-provider: {config: {id-token: *shared, refresh-token: &token old}}}}]
`
	for _, other := range []string{
		">\n  print-token \\\n    --cluster production\n", ">+\n  a\n\n", "|\n\n  a\n", "\n- |2\n    a\n  b\n", "|2\n  \ta\n",
		"a\n\n  b", "'a\n\n  b'", "{a: , b}", "", "[010, 1e3, yes, 'no', ~, 2001-01-01T00:00:00Z]", "🔑", "*token",
		"{<<: {a: b}, c: d}", "!!binary aGk=",
	} {
		text := users + "other: " + other
		var before, after struct{ First, Other any }
		if err := yaml.Unmarshal([]byte(text), &before); err != nil {
			t.Fatal(err)
		}
		if err := yaml.Unmarshal(afterSave(t, text), &after); err != nil || !reflect.DeepEqual(before, after) {
			t.Errorf("VIOLATION: %#v has become %#v (%v)", before, after, err)
		}
	}
}

func TestSaveKeepsJSON(t *testing.T) {
	const text = `{"other": ["🔑 <\u0007\u007f\u0085\n", 1e3, null, true, "1", {}, []],
	"users": [{"name": "u", "user": {"auth-provider": {"config": {"id-token": null}}}}]}`
	var before, after struct{ Other any }
	if err := json.Unmarshal([]byte(text), &before); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(afterSave(t, text), &after); err != nil || !reflect.DeepEqual(before, after) {
		t.Errorf("VIOLATION: %#v has become %#v (%v)", before, after, err)
	}
}
