package pawlotel

import "go.opentelemetry.io/otel/attribute"

// key is the name of an attribute that says how something ended, or what it was.
type key string

const (
	outcomeKey key = "pawl.lock.outcome"
	reasonKey  key = "pawl.lock.loss.reason"
	requestKey key = "pawl.lock.request"
	noticeKey  key = "pawl.lock.notice"
)

// attributes returns the attributes for a value. A failed outcome also gets the conventional error.type.
func (k key) attributes(value string) []attribute.KeyValue {
	attrs := []attribute.KeyValue{attribute.String(string(k), value)}
	if k == outcomeKey && isError(value) {
		errorType := value
		if value == "error" {
			errorType = "_OTHER" // the conventions' fallback
		}
		attrs = append(attrs, attribute.String("error.type", errorType))
	}
	return attrs
}

// isError reports whether an outcome is a failure. A lock that is busy, or a wait that the caller ended, is not.
func isError(outcome string) bool {
	return outcome == "error" || outcome == "unknown" || outcome == "lost"
}
