package plain_test

import "testing"

func TestAllOverTwoPools(t *testing.T) { checkCase(t, "one lock through two clients") }
