package backend

import (
	"cmp"
	"context"
	"net/url"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
)

// Server names the server that d, a driver for target, uses, where the environment or a configuration file can select it.
// Otherwise it returns "". It contacts no backend, and the text contains no credential.
func Server(ctx context.Context, target URL, d driver.Driver) string {
	u, err := storeurl.Parse(target.Text)
	if err != nil {
		return ""
	}
	switch target.Kind {
	case "s3":
		return s3Server(ctx, u)
	case "postgres":
		if named, ok := d.(driver.Named); ok && postgresDefaults(u, os.Getenv) != "" {
			return named.Store()
		}
	}
	return ""
}

// s3Server finds the endpoint as s3lock.Open does.
func s3Server(ctx context.Context, u *storeurl.URL) string {
	if u.Params.Get("endpoint") != "" ||
		hasPipe(os.Getenv("AWS_CONFIG_FILE"), os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), os.Getenv("AWS_CA_BUNDLE")) {
		return ""
	}
	cfg, err := config.LoadDefaultConfig(ctx, config.WithRegion(u.Params.Get("region")),
		config.WithSharedConfigProfile(u.Params.Get("profile")))
	if err != nil {
		return ""
	}
	o := s3.NewFromConfig(cfg).Options()
	text := "Amazon S3 in " + o.Region
	if o.BaseEndpoint != nil {
		endpoint, err := url.Parse(*o.BaseEndpoint)
		if err != nil {
			return ""
		}
		text = endpoint.Scheme + "://" + endpoint.Host + endpoint.Path
	}
	if profile := cmp.Or(u.Params.Get("profile"), os.Getenv("AWS_PROFILE")); profile != "" {
		text += ", with the AWS profile " + profile
	}
	return text
}
