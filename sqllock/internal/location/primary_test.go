package location

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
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
		{"standby, wrong password", []modelServer{standby, {badPassword: true}}, "", "reached a", 0},
		{"standby, paused", []modelServer{standby, paused}, "", "reached a", 60},
		{"paused, standby", []modelServer{paused, standby}, "", "reached b", 60},
		{"promoted, paused", []modelServer{{standbyFor: 9 * time.Second}, paused}, "", "reached a", 9},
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
		db, _, _, err := OpenWith(c.location, File{}, &p)
		if err != nil {
			t.Fatal(err)
		}
		db.Close()
		if changed := p.PreferPrimary(); changed != c.want || p.primary.Load() != c.want {
			t.Errorf("%s, with the variable %q: the preference has changed: %v", c.location, c.variable, changed)
		}
	}
}
