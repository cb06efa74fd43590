package location

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/callctx"
)

func TestPrimaryIsPreferredAndAStandbyIsStillTaken(t *testing.T) {
	for _, c := range []struct {
		name    string
		servers []modelServer
		params  string
		want    string
		seconds float64
	}{
		{"live, paused", []modelServer{live, paused}, "", "reached a", 0},
		{"standby", []modelServer{standby}, "", "reached a", 0},
		{"standby, live", []modelServer{standby, live}, "", "reached b", 0},
		{"standby, live, with and without TLS", []modelServer{standby, live}, "&host=a,b&sslmode=allow", "reached b", 0},
		{"standby, standby, live", []modelServer{standby, standby, live}, "", "reached c", 0},
		{"down, standby, live", []modelServer{down, standby, live}, "", "reached c", 0},
		{"standby, down, live", []modelServer{standby, down, live}, "", "reached c", 0},
		{"standby, paused, live", []modelServer{standby, paused, live}, "", "reached c", 2},
		{"standby, slow", []modelServer{standby, slow}, "", "reached b", 31},
		{"standby, standby", []modelServer{standby, standby}, "", "reached a", 0},
		{"standby, down", []modelServer{standby, down}, "", "reached a", 0},
		{"standby, wrong password", []modelServer{standby, {refusal: "28P01"}}, "", "reached a", 0},
		{"standby, paused", []modelServer{standby, paused}, "", "reached a", 60},
		{"paused, standby", []modelServer{paused, standby}, "", "reached b", 60},
		{"promoted, paused", []modelServer{{standbyFor: 9 * time.Second}, paused}, "", "reached a", 9},
		{"restarted, standby, paused", []modelServer{{downFor: 900 * time.Millisecond}, standby, paused}, "", "reached a", 1},
		{"restarted and slow, promoted, paused",
			[]modelServer{{downFor: time.Second, greeting: forever}, {standbyFor: 9 * time.Second}, paused}, "", "reached b", 9},
		{"two primaries respond at once", []modelServer{{downFor: time.Second}, standby, {greeting: time.Second}}, "", "reached", 1},
		{"connect_timeout", []modelServer{standby, paused}, "&connect_timeout=3", "reached a", 3},
		{"down, down", []modelServer{down, down}, "", "connection refused", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &Preference{applies: true}
				p.PreferPrimary()
				began := time.Now()
				got := connectToModels(t, c.servers, c.params, p)
				if took := time.Since(began); !strings.Contains(got, c.want) || took.Seconds() != c.seconds {
					t.Errorf("got %q after %v, want %q after %vs", got, took, c.want, c.seconds)
				}
			})
		})
	}
}

func TestSearchForAPrimaryRetriesOnlyAddressesThatHaveFailed(t *testing.T) {
	late, lateStandby := modelServer{greeting: time.Second}, modelServer{greeting: time.Second, standbyFor: forever}
	for _, c := range []struct {
		name    string
		servers []modelServer
		want    [3]int32 // the attempts to connect to each
	}{
		{"all are down", []modelServer{down, down, down}, [3]int32{1, 1, 1}},
		{"all are slow", []modelServer{lateStandby, lateStandby, late}, [3]int32{1, 1, 1}},
		{"down, standby, down", []modelServer{down, standby, down}, [3]int32{1, 1, 1}},
		{"down, standby, slow for 1.1 s", []modelServer{down, standby, {greeting: 1100 * time.Millisecond}}, [3]int32{5, 1, 1}},
		{"restarted and paused, standby, slow",
			[]modelServer{{downFor: searchPoll, greeting: forever}, standby, slow}, [3]int32{2, 1, 1}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var dials [3]atomic.Int32
				for i := range c.servers {
					c.servers[i].dials = &dials[i]
				}
				p := &Preference{applies: true}
				p.PreferPrimary()
				connectToModels(t, c.servers, "", p)
				if got := [3]int32{dials[0].Load(), dials[1].Load(), dials[2].Load()}; got != c.want {
					t.Errorf("the servers have got %v attempts, want %v", got, c.want)
				}
			})
		})
	}
}

func TestContextForAWritePrefersThePrimaryAmongSeveralHosts(t *testing.T) {
	t.Setenv("PGTARGETSESSIONATTRS", "")
	for location, want := range map[string]bool{
		"postgres://user@a,b/db":                          true,
		"postgres://user@a:1,a:2/db":                      true,
		"postgres://user@a/db?sslmode=prefer":             false,
		"postgres://user@a,b/db?target_session_attrs=any": false,
		"mysql://user@a/db":                               false,
	} {
		var p Preference
		db, _, _, err := OpenWith(location, File{}, &p, 1)
		if err != nil {
			t.Fatal(err)
		}
		db.Close()
		if p.Follow(t.Context()) {
			t.Errorf("%s: a context without the mark has changed the preference", location)
		}
		if changed := p.Follow(callctx.ForWrite(t.Context())); changed != want {
			t.Errorf("%s: the preference has changed: %v", location, changed)
		}
	}
}

func TestExplicitChoiceOfAServerWins(t *testing.T) {
	const url = "postgres://user@a,b/db?sslmode=disable"
	for _, c := range []struct {
		location, variable string
		want               bool
	}{
		{url, "", true},
		{"host=a,b sslmode=disable", "", true},
		{url + "&target_session_attrs=any", "", false},
		{url + "&target_session_attrs=prefer-standby", "", false},
		{url + "&targetServerType=any", "", false},
		{"host=a,b sslmode=disable target_session_attrs=any", "", false},
		{url, "any", false},
		{"mysql://user@a/db", "", false},
	} {
		t.Setenv("PGTARGETSESSIONATTRS", c.variable)
		var p Preference
		db, _, _, err := OpenWith(c.location, File{}, &p, 1)
		if err != nil {
			t.Fatal(err)
		}
		db.Close()
		if changed := p.PreferPrimary(); changed != c.want || p.primary.Load() != c.want {
			t.Errorf("%s, with the variable %q: the preference has changed: %v", c.location, c.variable, changed)
		}
	}
}
