package kubelock

import (
	"context"
	"net/url"
	"time"
)

// Open is [InCluster] with the options of a URL (see [ParseURL]), followed by [Driver.Ping]. ctx bounds only Open.
func Open(ctx context.Context, rawURL string) (*Driver, error) {
	o, err := ParseURL(rawURL)
	if err != nil {
		return nil, err
	}
	d, err := InCluster(o)
	if err != nil {
		return nil, err
	}
	if err := d.Ping(ctx); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// ParseURL parses "kubernetes://NAMESPACE?prefix=app-&skew=5s&retention=15m", in which everything after the scheme is
// optional. The value "off" is a negative duration. Its errors match [driver.ErrInvalid].
func ParseURL(rawURL string) (Options, error) {
	const form = "the URL must have the form kubernetes://NAMESPACE?prefix=app-&skew=5s&retention=15m"
	u, err := url.Parse(rawURL)
	if err != nil || u.Scheme != "kubernetes" || u.Opaque != "" || u.User != nil || u.Fragment != "" ||
		u.Path != "" && u.Path != "/" || u.Host != "" && !dnsLabel().MatchString(u.Host) {
		return Options{}, invalid(form)
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return Options{}, invalid(form)
	}

	o := Options{Namespace: u.Host, Prefix: query.Get("prefix")}
	durations := map[string]*time.Duration{"skew": &o.Skew, "retention": &o.Retention}
	for key, values := range query {
		switch d := durations[key]; {
		case d == nil && key != "prefix" || len(values) > 1:
			return Options{}, invalid("the parameter %q is unknown or repeated: "+form, key)
		case d == nil:
		case values[0] == "off":
			*d = -1
		default:
			*d, err = time.ParseDuration(values[0])
			if err != nil || *d <= 0 {
				return Options{}, invalid(`%s must be a positive duration such as 30s, or "off"`, key)
			}
		}
	}
	return o, nil
}
