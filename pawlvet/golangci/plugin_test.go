package golangci

import (
	"testing"

	"github.com/golangci/plugin-module-register/register"
	"golang.org/x/tools/go/analysis"
)

func build(settings map[string]any) ([]*analysis.Analyzer, error) {
	create, err := register.GetPlugin("pawlvet")
	if err != nil {
		return nil, err
	}
	p, err := create(settings)
	if err != nil {
		return nil, err
	}
	return p.BuildAnalyzers()
}

func TestSettings(t *testing.T) {
	analyzers, err := build(map[string]any{"disable": []string{"get-del"}, "include-tests": true})
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{"get-del": "false", "plain-del": "true", "include-tests": "true"} {
		if got := analyzers[0].Flags.Lookup(flag).Value.String(); got != want {
			t.Errorf("%s is %s, want %s", flag, got, want)
		}
	}
	for _, bad := range []map[string]any{{"disable": []string{"getdel"}}, {"enable": []string{"get-del"}}} {
		if _, err := build(bad); err == nil {
			t.Errorf("the settings %v were accepted", bad)
		}
	}
}
