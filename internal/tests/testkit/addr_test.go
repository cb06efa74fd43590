package testkit

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// FreeAddr never returns an address twice, in one process or in two, even while it is unused. The test takes so many
// that random choice alone would repeat some.
func TestFreeAddrIsReserved(t *testing.T) {
	const each = 400
	var addrs []string
	for range each {
		addr, err := FreeAddr()
		if err != nil {
			t.Fatal(err)
		}
		addrs = append(addrs, addr)
	}
	if os.Getenv("TESTKIT_CHILD") != "" {
		fmt.Println(strings.Join(addrs, " "))
		return
	}
	child := exec.Command(os.Args[0], "-test.run", t.Name())
	child.Env = append(os.Environ(), "TESTKIT_CHILD=1")
	out, err := child.Output()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	seen := map[string]bool{}
	for _, addr := range append(addrs, strings.Fields(string(out))[:each]...) {
		seen[addr] = true
	}
	if len(seen) != 2*each {
		t.Errorf("%d of %d addresses were given before", 2*each-len(seen), 2*each)
	}
}
