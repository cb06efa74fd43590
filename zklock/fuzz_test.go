package zklock

import (
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
)

// Whatever stands in the tree of an ensemble is a contender, or none.
func FuzzNode(f *testing.F) {
	f.Add("_c_0f1e2d3c-4b5a-4678-9abc-0123456789ab-7-lock-0000000001", []byte(`{"holder":"me","pid":7}`))
	f.Add("_c_0f1e2d3c-4b5a-4678-9abc-0123456789ab-7.kept-lock--2147483648", []byte("10.0.0.1"))
	f.Add("_c_0f1e2d3c-4b5a-4678-9abc-0123456789ab-7lock-0000000001", []byte(nil))
	f.Add("x__rlock__0000000001", []byte("{"))
	f.Fuzz(func(t *testing.T, name string, data []byte) {
		if n, ok := parseNode(name); ok && n.id != "" && !strings.HasPrefix(name, tag(n.id)) {
			t.Errorf("%q is read as the hold %q", name, n.id)
		}
		parseHolder(data)
	})
}

// No URL is too odd, and no error shows its password.
func FuzzURL(f *testing.F) {
	f.Add("zookeeper://me:s3cretW0rd@h1:2181,h2/locks?timeout=3s")
	f.Add("zks://me:s3cretW0rd@[::1]:1?acl=open&cert=/s3cretW0rd")
	f.Add("zk://@,:/%zz?ca=")
	f.Fuzz(func(t *testing.T, raw string) {
		var servers []string
		u, err := storeurl.Parse(raw)
		if err == nil {
			servers, _, err = applyURL(u, &Options{})
		}
		if err != nil && strings.Contains(raw, ":s3cretW0rd@") && strings.Count(raw, "s3cretW0rd") == 1 &&
			strings.Contains(err.Error(), "s3cretW0rd") {
			t.Errorf("%q: %v", raw, err)
		}
		if err == nil && len(servers) == 0 {
			t.Errorf("%q has no server", raw)
		}
	})
}
