package jobname

import (
	"testing"
	"time"
)

func TestStoredNames(t *testing.T) {
	tick := time.Date(2030, 1, 31, 3, 0, 0, 5e8, time.UTC)
	for stored, name := range map[string]Name{
		"a@b@2030-01-31T03:00:00.5Z":              {Kind: Claim, Job: "a@b", Tick: tick},
		"a@rerun-x@2030-01-31T03:00:00.5Z":        {Kind: Claim, Job: "a@rerun-x", Tick: tick},
		"a@b@rerun-12@2030-01-31T03:00:00.5Z":     {Kind: Claim, Job: "a@b", Tick: tick, Rerun: 12},
		"a@b@zone":                                {Kind: Zone, Job: "a@b"},
		"@job:a@zone":                             {Kind: History, Job: "a@zone"},
		"@job-changes":                            {Kind: Changes},
		"@job-pause:a@b":                          {Kind: Pause, Job: "a@b"},
		"@job-rerun:a@b":                          {Kind: Actions, Job: "a@b"},
		"@job-request:a@b@2030-01-31T03:00:00.5Z": {Kind: Request, Job: "a@b", Tick: tick},
	} {
		if got := name.String(); got != stored {
			t.Errorf("%#v is stored as %q, want %q", name, got, stored)
		}
		if got := Parse(stored); got != name {
			t.Errorf("%q is parsed as %#v, want %#v", stored, got, name)
		}
	}
	for _, other := range []string{"", "report", "me@example.com", "@jobs", ChangesMutex, "2030-01-31T03:00:00Z"} {
		if got := Parse(other); got != (Name{}) {
			t.Errorf("%q is parsed as %#v", other, got)
		}
	}
}
