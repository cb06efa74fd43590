package backend

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/kubeconfig"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
)

// Fingerprint returns a hash of what selects the backend besides its [Identity]: configuration files, the environment,
// symbolic links, and the account where a service may route by it. It contacts no backend, and runs no credential
// process.
//
// Equal identities and fingerprints mean the same locks. Different fingerprints may still mean the same locks. The
// result is empty if the identity says it all, and random if the configuration cannot be read.
func Fingerprint(ctx context.Context, raw string) string {
	parts, err := resolve(ctx, raw)
	switch {
	case err != nil:
		return rand.Text()
	case len(parts) == 0:
		return ""
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}

func resolve(ctx context.Context, raw string) ([]string, error) {
	parsed, err := Parse(raw)
	if err != nil {
		return nil, err
	}
	u, err := storeurl.Parse(parsed.Text)
	if err != nil {
		return nil, err
	}
	switch parsed.Kind {
	case "file", "sqlite":
		location, _, _ := strings.Cut(parsed.Text, "?")
		path, err := directory(location)
		if err != nil {
			return nil, err
		}
		return resolvePath(path)
	case "redis":
		if strings.HasSuffix(u.Scheme, "unix") {
			return resolvePath(u.Path)
		}
	case "mysql":
		if socket := u.Params.Get("socket"); socket != "" {
			parts, err := resolvePath(socket)
			return append(parts, u.User), err
		}
		return []string{u.User, u.Params.Get("user")}, nil
	case "postgres":
		return resolvePostgres(u)
	case "kubernetes":
		return resolveKubernetes(u)
	case "s3":
		return resolveS3(ctx, u)
	}
	return nil, nil
}

// resolvePath returns the absolute path without symbolic links.
func resolvePath(path string) ([]string, error) {
	if !filepath.IsAbs(path) {
		dir, err := os.Getwd()
		if err != nil {
			return nil, err
		}
		path = dir + string(filepath.Separator) + path // Join would apply ".." before the links in dir.
	}
	path, err := filepath.EvalSymlinks(path)
	return []string{path}, err
}

// resolvePostgres applies the PG variables and the service file. The user counts, because the default search path
// begins with the user's schema.
func resolvePostgres(u *storeurl.URL) ([]string, error) {
	if hasPipe(os.Getenv("PGSERVICEFILE"), u.Params.Get("servicefile")) {
		return nil, errPipe
	}
	location := *u
	location.Scheme = "postgres"
	location.Params = url.Values{ // so that no password or certificate is read
		"passfile": {os.DevNull}, "sslmode": {"disable"}, "sslrootcert": {""}, "sslcert": {""}, "sslkey": {""},
	}
	for _, name := range []string{"host", "port", "dbname", "database", "user", "service", "servicefile"} {
		if u.Params.Has(name) {
			location.Params[name] = u.Params[name]
		}
	}
	c, err := pgconn.ParseConfig(location.Encode())
	if err != nil {
		return nil, err
	}
	parts := []string{c.User, c.Database, c.RuntimeParams["options"], c.RuntimeParams["search_path"]}
	for _, server := range append(c.Fallbacks, &pgconn.FallbackConfig{Host: c.Host, Port: c.Port}) {
		address := []string{server.Host}
		if filepath.IsAbs(server.Host) { // the directory of a socket
			address, err = resolvePath(server.Host)
			if err != nil {
				return nil, err
			}
		}
		parts = append(parts, fmt.Sprint(address, server.Port))
	}
	return parts, nil
}

func resolveKubernetes(u *storeurl.URL) ([]string, error) {
	file := u.Params.Get("kubeconfig")
	if hasPipe(file) || file == "" && hasPipe(kubeconfig.DefaultFiles()...) {
		return nil, errPipe
	}
	c, err := loadKubeconfig(file, u.Params.Get("context"))
	switch {
	case err != nil:
		return nil, err
	case c == nil:
		return []string{os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")}, nil
	}
	return append(c.Route(), proxyVariables()...), nil
}

// resolveS3 finds the endpoint as s3lock.Open does. On AWS a bucket's name is unique. On other services each account
// can have its own bucket of that name.
func resolveS3(ctx context.Context, u *storeurl.URL) ([]string, error) {
	parts := append(proxyVariables(), u.User)
	if u.User != "" && u.Params.Get("endpoint") != "" {
		return parts, nil
	}
	if hasPipe(os.Getenv("AWS_CONFIG_FILE"), os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), os.Getenv("AWS_CA_BUNDLE")) {
		return nil, errPipe
	}
	cfg, err := config.LoadDefaultConfig(ctx, config.WithRegion(u.Params.Get("region")),
		config.WithSharedConfigProfile(u.Params.Get("profile")))
	if err != nil {
		return nil, err
	}
	o := s3.NewFromConfig(cfg).Options()
	endpoint := u.Params.Get("endpoint")
	if o.BaseEndpoint != nil {
		endpoint = cmp.Or(endpoint, *o.BaseEndpoint)
	}
	if endpoint == "" {
		return []string{o.Region}, nil
	}
	parts = append(parts, endpoint, o.Region)
	for _, source := range cfg.ConfigSources {
		switch source := source.(type) {
		case config.EnvConfig:
			parts = append(parts, source.Credentials.AccessKeyID, source.RoleARN)
		case config.SharedConfig:
			parts = append(parts, source.Profile, source.Credentials.AccessKeyID, source.RoleARN, source.CredentialProcess)
		}
	}
	return parts, nil
}

var errPipe = errors.New("the configuration is a pipe, which can be read only once")

// hasPipe reports whether one of the paths is a pipe, such as <(command). Its content must be left for Open.
func hasPipe(paths ...string) bool {
	return slices.ContainsFunc(paths, func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0
	})
}

// proxyVariables returns the settings of HTTP proxies. Behind another proxy, a private address is another server.
func proxyVariables() (values []string) {
	for _, name := range []string{"HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"} {
		values = append(values, cmp.Or(os.Getenv(name), os.Getenv(strings.ToLower(name))))
	}
	return values
}
