package pawlotel

import "go.opentelemetry.io/otel/attribute"

// key is an attribute that is recorded under two names: one in pawl's namespace, as OpenTelemetry's conventions ask,
// and a deprecated one that existing dashboards use. Both have the same value, so they add no time series.
type key struct{ name, deprecated string }

var (
	outcomeKey = key{"pawl.lock.outcome", "outcome"}
	reasonKey  = key{"pawl.lock.loss.reason", "reason"}
	requestKey = key{"pawl.lock.request", "request"}
	noticeKey  = key{"pawl.lock.notice", "notice"}
)

// attributes returns the attributes for a value. A failed outcome also gets the conventional error.type.
func (k key) attributes(value string) []attribute.KeyValue {
	attrs := []attribute.KeyValue{attribute.String(k.name, value), attribute.String(k.deprecated, value)}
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
