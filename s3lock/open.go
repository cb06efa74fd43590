package s3lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
	"github.com/pawl-lock/pawl/internal/lazyregexp"
)

const (
	openTimeout = 10 * time.Second
	// compatibleRegion signs requests to a custom endpoint if no region is set. Most compatible servers accept it.
	compatibleRegion = "us-east-1"
)

// Open returns a driver with a client of its own. The URL is
//
//	s3://[key-id:secret@]bucket[/path][?parameter=value&…]
//
//	region=eu-west-1            the bucket's region
//	endpoint=https://host:port  a compatible server
//	path_style=true             put the bucket in the path, not in the host name; the default with a custom endpoint
//	profile=name                a profile of the AWS configuration files
//	skew=5s                     Options.Skew, or "off"
//	retention=15m               Options.Retention, or "off"
//	poll=1s                     Options.Poll
//	sse=aws:kms                 Options.Encryption
//	sse_kms_key_id=alias/locks  Options.KMSKeyID
//
// What the URL leaves out comes from the SDK's usual sources: AWS_* variables, configuration files and roles. A URL
// with both credentials and an endpoint uses none of these. [Options.Path] is appended to the URL's path, and the URL's
// parameters replace the other options. opts may be nil.
//
// Open sends one read, so it fails on wrong credentials, a missing bucket or a missing permission to read. It writes
// nothing. ctx bounds only Open, which takes 10 s at most. No error contains the secret.
func Open(ctx context.Context, rawURL string, opts *Options) (*Driver, error) {
	t, err := parseURL(rawURL, cloneOptions(opts))
	if err != nil {
		return nil, err
	}

	if err := ctx.Err(); err != nil {
		return nil, driverkit.OpenError(ctx, err)
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()

	cfg := aws.Config{Region: t.region}
	if t.credentials == nil || t.endpoint == "" {
		cfg, err = config.LoadDefaultConfig(ctx, config.WithRegion(t.region), config.WithSharedConfigProfile(t.profile),
			config.WithCredentialsProvider(t.credentials))
		if err != nil {
			return nil, invalid("the AWS configuration: %v", err)
		}
	}

	client, closeIdle, err := t.newClient(cfg)
	if err != nil {
		return nil, err
	}
	d := New(client, t.bucket, &t.options)
	d.closeIdle = closeIdle

	if err := records.RetryThrottled(ctx, func(ctx context.Context) error {
		_, err := d.store.Get(ctx, "_open")
		return err
	}); err != nil {
		d.Close()
		if !d.store.hadCredentials.Load() && errors.Is(err, driver.ErrNotDone) {
			err = fmt.Errorf("%w; %s", err, credentialsRemedy)
		}
		return nil, driverkit.OpenError(ctx, err)
	}
	return d, nil
}

// Close stops the driver, and closes the connections of a client that [Open] made. It releases no hold.
func (d *Driver) Close() error {
	err := d.core.Close()
	d.store.life.End()
	d.store.life.Wait()
	if d.closeIdle != nil {
		d.closeIdle()
	}
	return err
}

// target is a parsed URL.
type target struct {
	bucket, endpoint, region, profile string

	credentials aws.CredentialsProvider // nil: the SDK's
	pathStyle   *bool                   // nil: with a custom endpoint
	options     Options
}

// newClient returns a client for the target, with cfg for what the URL leaves out.
func (t *target) newClient(cfg aws.Config) (client *s3.Client, closeIdle func(), err error) {
	builder, ok := cfg.HTTPClient.(*awshttp.BuildableClient) // It has the certificates of AWS_CA_BUNDLE.
	if !ok {
		builder = awshttp.NewBuildableClient()
	}
	// A dialer divides its timeout among a name's addresses. With the SDK's 30 s, a silent first one would outlast Open.
	builder = builder.WithDialerOptions(func(d *net.Dialer) { d.Timeout = min(cmp.Or(d.Timeout, openTimeout), openTimeout) })

	// Unlike the builder's own client, this one lets Close reach its connections.
	transport := builder.GetTransport()
	// Over HTTP/2 all requests share one connection, so a dead one must be found well within a TTL.
	transport.HTTP2 = &http.HTTP2Config{SendPingTimeout: 3 * time.Second, PingTimeout: 3 * time.Second}
	cfg.HTTPClient = &http.Client{Transport: transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

	client = s3.NewFromConfig(cfg, func(o *s3.Options) {
		if t.credentials != nil {
			o.Credentials = t.credentials
		}
		if t.endpoint != "" {
			o.BaseEndpoint = &t.endpoint
		}
		custom := o.BaseEndpoint != nil
		o.UsePathStyle = *cmp.Or(t.pathStyle, &custom)
		if custom {
			o.Region = cmp.Or(o.Region, compatibleRegion)
		}
	})
	if client.Options().Region == "" {
		return nil, nil, invalid("no region is set: add ?region=… to the URL, or set AWS_REGION")
	}
	return client, transport.CloseIdleConnections, nil
}

var (
	bucketPattern = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{1,254}$`)
	regionPattern = lazyregexp.New(`^[A-Za-z0-9-]{0,63}$`)
)

// parseURL parses a URL. Its errors do not repeat it.
func parseURL(raw string, o Options) (*target, error) {
	u, err := storeurl.Parse(raw)
	if err != nil {
		return nil, fmt.Errorf("s3lock: %w", err)
	}
	switch {
	case u.Scheme != "s3":
		return nil, invalid("cannot open a URL of scheme %.30q; write s3://bucket/path", u.Scheme)
	case len(u.Hosts) != 1 || !bucketPattern().MatchString(u.Hosts[0]):
		return nil, invalid("the URL must begin with the name of a bucket, and the server is a parameter: " +
			"s3://bucket/path?endpoint=https://host:port")
	case (u.User == "") != (u.Password == ""):
		return nil, invalid("the URL has an access key ID or a secret key but not both")
	}

	t := &target{bucket: u.Hosts[0], endpoint: u.Take("endpoint"), region: u.Take("region"), profile: u.Take("profile")}
	if u.User != "" {
		t.credentials = aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: u.User, SecretAccessKey: u.Password, Source: "URL"}, nil
		})
	}

	if e, err := url.Parse(t.endpoint); t.endpoint != "" && (err != nil || e.Scheme != "http" && e.Scheme != "https" ||
		e.Hostname() == "" || e.User != nil || e.RawQuery != "") {
		return nil, invalid("the endpoint must be https://host[:port] or http://host[:port], without credentials")
	}
	if !regionPattern().MatchString(t.region) {
		return nil, invalid("the region must be a name such as eu-west-1")
	}
	if t.profile != "" && t.credentials != nil {
		return nil, invalid("the URL has both credentials and a profile: remove one of them")
	}

	if text := u.Take("path_style"); text != "" {
		on, err := strconv.ParseBool(text)
		if err != nil {
			return nil, invalid("path_style is true or false")
		}
		t.pathStyle = &on
	}

	for name, field := range map[string]*time.Duration{"skew": &o.Skew, "retention": &o.Retention, "poll": &o.Poll} {
		switch text := u.Take(name); {
		case text == "off" && name != "poll":
			*field = -1
		case text != "":
			*field, err = storeurl.ParseDuration(text)
			if err != nil {
				return nil, invalid("%s: %v", name, err)
			}
			if *field == 0 {
				return nil, invalid("%s must be more than 0", name)
			}
		}
	}

	o.Encryption = cmp.Or(u.Take("sse"), o.Encryption)
	o.KMSKeyID = cmp.Or(u.Take("sse_kms_key_id"), o.KMSKeyID)
	if err := u.CheckUnused("region, endpoint, path_style, profile, skew, retention, poll, sse, sse_kms_key_id"); err != nil {
		return nil, fmt.Errorf("s3lock: %w", err)
	}

	o.Path = strings.Trim(u.Path, "/") + "/" + strings.Trim(o.Path, "/")
	t.options = o
	return t, cmp.Or(checkPath(strings.Trim(o.Path, "/")), checkEncryption(o))
}
