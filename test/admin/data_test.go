package page

import (
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
)

// withCounter returns a driver for plain keys on a server of its own, which has the application's key "stock".
func withCounter(t *testing.T) driver.Driver {
	server := redistest.Start(t)
	server.Do("SET", "stock", "100")
	d, err := plain.Open(t.Context(), server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestForceReleaseWarnsOfData(t *testing.T) {
	t.Parallel()
	t.Run("redis", func(t *testing.T) { checkDataWarning(t, withCounter(t)) })
	t.Run("redlock", func(t *testing.T) {
		members := []driver.Driver{withCounter(t), withCounter(t), withCounter(t)}
		checkDataWarning(t, redlock.New(members, &redlock.Options{Durable: true})) // New members then vote at once.
	})
}

// checkDataWarning looks for the warning in the dialog and beside the command, for a counter and for a hold of pawl.
func checkDataWarning(t *testing.T, d driver.Driver) {
	locks := pawl.New(d)
	defer locks.Close()
	lease, err := locks.Mutex("report").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer lease.Unlock()

	page := admin.New(&admin.Options{Breaker: func(*http.Request) string { return "ann" }}, admin.Store{Name: "main", Client: locks})
	defer page.Close()
	server := httptest.NewServer(page)
	defer server.Close()
	browser := &eyes{t: t, url: server.URL}

	for name, want := range map[string]bool{"stock": true, "report": false} {
		info, err := locks.Inspect(t.Context(), name)
		if err != nil || len(info.Holders) != 1 {
			t.Fatalf("%s: %+v, %v", name, info, err)
		}
		query := url.Values{"store": {"main"}, "name": {name}, "hold": {info.Holders[0].ID}}.Encode()

		for path, heading := range map[string]string{"/break?": "<dialog", "/lock?": "Force-release from a terminal"} {
			var section string
			testkit.Eventually(t, path+" shows "+name, func() (found bool) {
				_, section, found = strings.Cut(html.UnescapeString(browser.get(path+query)), heading)
				return found
			})
			if strings.Contains(section, "deletes this key, which may be an application's data") != want {
				t.Errorf("%s of %s: want the warning: %v, got %s", path, name, want, section)
			}
		}
	}

	counter, _ := locks.Inspect(t.Context(), "stock")
	if err := locks.Steal(t.Context(), "stock", counter.Holders[0]); err != nil {
		t.Errorf("the force-release is refused: %v", err)
	}
}
