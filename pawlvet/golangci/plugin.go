// Package golangci registers pawlvet as a module plugin of golangci-lint. Name it as the import of a plugin in
// .custom-gcl.yml.
package golangci

import (
	"fmt"
	"slices"

	"github.com/golangci/plugin-module-register/register"
	"golang.org/x/tools/go/analysis"

	"github.com/pawl-lock/pawl/pawlvet/analyzer"
)

func init() { register.Plugin("pawlvet", newPlugin) }

// plugin holds the settings from .golangci.yml.
type plugin struct {
	Disable      []string `json:"disable"` // names of rules
	IncludeTests bool     `json:"include-tests"`
}

func newPlugin(settings any) (register.LinterPlugin, error) {
	p, err := register.DecodeSettings[plugin](settings)
	if err != nil {
		return nil, fmt.Errorf("pawlvet: the settings are disable and include-tests: %w", err)
	}
	return p, nil
}

func (p plugin) BuildAnalyzers() ([]*analysis.Analyzer, error) {
	a := analyzer.New()
	for _, rule := range p.Disable {
		if !slices.Contains(analyzer.Rules(), rule) {
			return nil, fmt.Errorf("pawlvet: cannot disable %q: the rules are %v", rule, analyzer.Rules())
		}
		if err := a.Flags.Set(rule, "false"); err != nil {
			return nil, err
		}
	}
	return []*analysis.Analyzer{a}, a.Flags.Set("include-tests", fmt.Sprint(p.IncludeTests))
}

func (plugin) GetLoadMode() string { return register.LoadModeTypesInfo }
