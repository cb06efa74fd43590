package history

import "bytes"

// A Mark at the end of a tick's record says what has become of the tick. It is white space, so the record is still the
// JSON of a time. A record without one is that of a failure, or of an earlier release.
type Mark byte

const (
	SkipMark    Mark = ' '  // it was not run
	SuccessMark Mark = '\t' // its function has returned nil
)

// In reports whether record has the mark m.
func (m Mark) In(record []byte) bool { return bytes.HasSuffix(record, []byte{byte(m)}) }
