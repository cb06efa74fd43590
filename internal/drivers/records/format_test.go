package records_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// Each record differs from a valid one in a single field.
func TestRecordWithOneInvalidFieldIsRefused(t *testing.T) {
	const valid = `{"pawl":1,"name":"x","nonce":"n","last":7,` +
		`"holds":[{"id":"a:1","token":7,"permits":1,"timer":{"nonce":"n","remaining":9000}}],` +
		`"queue":[{"id":"b:1","permits":2,"heartbeat":{"nonce":"n","remaining":8000}}]}`
	for _, c := range []struct{ field, damaged string }{
		{`"pawl":1`, `"pawl":2`},
		{`"last":7`, `"last":"7"`},
		{`"last":7`, `"last":9223372036854775807`},
		{`"token":7`, `"token":0`},
		{`"permits":1`, `"permits":0`},
		{`"permits":2`, `"permits":-2`},
		{`"remaining":9000`, `"remaining":-9000`},
	} {
		scenario(t, c.damaged, func(t *testing.T, m *memory) {
			d := newDriver(t, ahead(m, 0))
			m.set("x", []byte(valid))
			wantRefused(t, d, driver.Exclusive)
			m.set("x", []byte(strings.Replace(valid, c.field, c.damaged, 1)))
			_, err := try(t.Context(), d, requestFor(driver.Exclusive, "c:1", time.Minute))
			if !errors.Is(err, driver.ErrInvalid) {
				t.Errorf("VIOLATION: got %v, want ErrInvalid", err)
			}
		})
	}
}

func TestNameThatLooksLikeAHashedKeyHasItsOwnRecord(t *testing.T) {
	if key := records.Key("Order 17"); records.Key(key) == key {
		t.Errorf("two names have the key %q", key)
	}
}
