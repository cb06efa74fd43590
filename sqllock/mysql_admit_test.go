package sqllock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/sessions"
)

// orphan leaves a session behind, as a statement without a response does.
func orphan(t *testing.T, d *Driver, key string) {
	slot, ok := d.sessions.Take(sessions.Write, key)
	if !ok {
		t.Fatal("there is no slot")
	}
	time.Sleep(dbconn.MinSilence)
	d.sessions.Orphan(slot)
}

func TestBatchRunsWithoutItsRequestsThatAreHeldBack(t *testing.T) {
	synctest.Test(t, testBatchRunsWithoutItsRequestsThatAreHeldBack)
}

func testBatchRunsWithoutItsRequestsThatAreHeldBack(t *testing.T) {
	d := New(unconnected(t), MySQL, nil)
	defer d.Close()
	orphan(t, d, "locked")
	free, locked, inspection := d.newRequest("free", nil), d.newRequest("locked", nil), d.newRequest("locked", nil)
	inspection.readOnly = true
	c := &conn{driver: d}
	admitted := c.admit(t.Context(), []*request{free, locked, inspection})
	if len(admitted) != 2 || admitted[0] != free || admitted[1] != inspection {
		t.Errorf("admitted %v, want the free name and the inspection", admitted)
	}
	if locked.result.outcome != notApplied || !locked.shouldRetry() {
		t.Errorf("the request that is held back has the result %+v", locked.result)
	}

	time.Sleep(dbconn.MinSilence)
	c.unanswered = true
	c.endSlot()
	if !d.sessions.Allows(sessions.Write, "free") {
		t.Error("a name is held back for a statement that may wait for another row")
	}
}

// The client learns of a renewal only when Renew returns.
func TestRenewalThatIsHeldBackDelaysNoResult(t *testing.T) {
	d := New(unconnected(t), MySQL, nil)
	defer d.Close()
	renewed, waiting := d.newRequest("renewed", nil), d.newRequest("waiting", nil)
	close(renewed.done)
	waiting.lastErr = heldBack.err
	if !d.scheduler.onlyBlockedRemain([]*request{renewed, waiting}) {
		t.Error("Renew would wait for the request that is held back")
	}
}
