package pawl

import (
	"bytes"
	"sync"
	"testing"
	"time"
)

// After an outage, a release in the background may replace a result while the late record copies it.
func TestResultMayBeReplacedWhileItIsCopied(t *testing.T) {
	value := bytes.Repeat([]byte("x"), 1000)
	rec := &storedResult{keep: time.Hour, value: value}
	var release sync.WaitGroup
	release.Go(func() { rec.replaceValue() })
	during := rec.keptFor(time.Minute).value
	release.Wait()

	marker := tooLargeMarker(len(value))
	if !bytes.Equal(during, value) && !bytes.Equal(during, marker) {
		t.Errorf("the copy has %q", during)
	}
	if after := rec.keptFor(time.Minute).value; !bytes.Equal(after, marker) {
		t.Errorf("after the replacement, a copy has %q", after)
	}
}
