package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
)

const knownParams = "layout, replicas, allow_repeats, db, ca, cert, key, and the usual parameters of go-redis and redis-py"

// Parameters of go-redis and redis-py that tune pools, retries and reads from replicas. pawl decides those itself, so
// it checks their values and does not use them.
var (
	ignoredDurations = []string{"min_retry_backoff", "max_retry_backoff", "pool_timeout", "idle_timeout",
		"conn_max_idle_time", "conn_max_lifetime", "conn_max_lifetime_jitter", "max_conn_age", "idle_check_frequency",
		"health_check_interval", "read_timeout", "write_timeout", "socket_timeout"}
	ignoredNumbers = []string{"max_retries", "pool_size", "min_idle_conns", "max_idle_conns", "max_active_conns",
		"max_concurrent_dials", "max_redirects", "max_connections", "socket_read_size"}
	ignoredFlags = []string{"pool_fifo", "read_only", "route_by_latency", "route_randomly", "socket_keepalive",
		"retry_on_timeout", "decode_responses"}
	ignoredTexts = []string{"encoding", "encoding_errors"}
)

// params takes parameters from a URL, and keeps the first error. No error repeats a value.
type params struct {
	*storeurl.URL
	err error
}

func (p *params) fail(name, want string) {
	p.err = cmp.Or(p.err, invalid("the parameter %s in the URL should be %s", name, want))
}

func (p *params) number(name string) int {
	n, err := strconv.Atoi(cmp.Or(p.Take(name), "0"))
	if err != nil {
		p.fail(name, "a number")
	}
	return n
}

// duration returns 0 for a negative value, which means none to go-redis.
func (p *params) duration(name string) time.Duration {
	text, negative := strings.CutPrefix(cmp.Or(p.Take(name), "0"), "-")
	d, err := storeurl.ParseDuration(text)
	if err != nil {
		p.fail(name, "a duration such as 5s, or a number of seconds")
	}
	if negative {
		return 0
	}
	return d
}

// flag returns the value of a boolean parameter, and whether the URL has it.
func (p *params) flag(name string) (value, given bool) {
	switch text := strings.ToLower(p.Take(name)); {
	case text == "":
		return false, false
	case slices.Contains([]string{"1", "t", "true", "y", "yes", "on"}, text):
		return true, true
	case !slices.Contains([]string{"0", "f", "false", "n", "no", "off"}, text):
		p.fail(name, "true or false")
	}
	return false, true
}

// readParams applies the parameters that all topologies have, and refuses any that are left.
func (t *Target) readParams(u *storeurl.URL, secure bool) error {
	p, o := &params{URL: u}, &t.options
	o.Username, o.Password = cmp.Or(u.User, p.Take("username")), cmp.Or(u.Password, p.Take("password"))
	t.AllowRepeats, _ = p.flag("allow_repeats")
	o.ClientName = p.Take("client_name")
	if strings.ContainsFunc(o.ClientName, func(r rune) bool { return r <= ' ' || r > '~' }) {
		p.fail("client_name", "printable ASCII without spaces")
	}

	o.Dialer.Timeout = cmp.Or(p.duration("dial_timeout"), p.duration("socket_connect_timeout"), o.Dialer.Timeout)
	protocol := p.number("protocol")
	o.AlwaysRESP2 = protocol == 2
	if protocol != 0 && protocol != 2 && protocol != 3 {
		p.fail("protocol", "2 or 3")
	}

	for _, name := range ignoredDurations {
		p.duration(name)
	}
	for _, name := range ignoredNumbers {
		p.number(name)
	}
	for _, name := range ignoredFlags {
		p.flag(name)
	}
	for _, name := range ignoredTexts {
		p.Take(name)
	}

	if secure {
		t.readTLS(p)
	}
	for name := range u.Params {
		if slices.Contains([]string{"ca", "cert", "key", "skip_verify"}, name) || strings.HasPrefix(name, "ssl_") && !secure {
			return invalid("the parameter %.40q in the URL is for TLS; write rediss://", name)
		}
	}

	if err := u.CheckUnused(knownParams); err != nil {
		return fmt.Errorf("redislock: %w", err)
	}
	return p.err
}

// readTLS makes the TLS configuration. A server's certificate must be for its own name or IP address. Clusters and
// Sentinels announce IP addresses by default, so a server at one may also have a certificate for a host name in the URL.
func (t *Target) readTLS(p *params) {
	for theirs, ours := range map[string]string{"ssl_ca_certs": "ca", "ssl_certfile": "cert", "ssl_keyfile": "key"} {
		if file := p.Take(theirs); file != "" {
			p.Params.Set(ours, file)
		}
	}
	config, err := storeurl.TakeTLS(p.Params)
	if err != nil {
		p.err = cmp.Or(p.err, fmt.Errorf("redislock: %w", err))
	}

	skip, _ := p.flag("skip_verify")
	switch strings.TrimPrefix(strings.ToLower(p.Take("ssl_cert_reqs")), "cert_") {
	case "none":
		skip = true
	case "", "optional", "required":
	default:
		p.fail("ssl_cert_reqs", "none, optional or required")
	}
	checkHost, given := p.flag("ssl_check_hostname")
	if given && !checkHost && !skip {
		p.fail("ssl_check_hostname", "true, unless ssl_cert_reqs is none")
	}

	if config == nil {
		return
	}
	t.options.TLSConfig = config()
	t.options.TLSConfig.InsecureSkipVerify = skip

	names := hostNames(t.options.InitAddress)
	t.options.DialCtxFn = func(ctx context.Context, addr string, dialer *net.Dialer, _ *tls.Config) (net.Conn, error) {
		current := config() // The files may have been renewed.
		current.InsecureSkipVerify = skip
		if host := hostOf(addr); !skip && isIP(host) && len(names) > 0 {
			acceptNames(current, append([]string{host}, names...))
		}
		return connect(ctx, addr, dialer, current)
	}
}
