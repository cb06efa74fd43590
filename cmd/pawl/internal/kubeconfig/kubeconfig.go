// Package kubeconfig makes an HTTP client for a Kubernetes API server from kubectl's configuration files, without
// client-go. It supports tokens, token files, client certificates and credential plugins.
package kubeconfig

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pawl-lock/pawl/driver"
)

// Variable names the configuration files, separated as in PATH.
const Variable = "KUBECONFIG"

// DefaultFiles returns the files that kubectl would read: those of KUBECONFIG, or else ~/.kube/config. It leaves out
// files that do not exist.
func DefaultFiles() []string {
	files := filepath.SplitList(os.Getenv(Variable))
	if home, err := os.UserHomeDir(); len(files) == 0 && err == nil {
		files = []string{filepath.Join(home, ".kube", "config")}
	}
	return slices.DeleteFunc(files, func(name string) bool {
		_, err := os.Stat(name)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// Context is one context of a configuration, with its cluster and user.
type Context struct {
	Server    string // the URL of the API server
	Namespace string // "default" if the context has none

	cluster  cluster
	user     user
	userName string
}

// Route returns what decides which cluster and namespace a request reaches, without any credential. The user counts,
// because a gateway for several clusters may choose by the credentials.
func (c *Context) Route() []string {
	return []string{c.Server, c.Namespace, c.cluster.Proxy, c.cluster.ServerName, c.cluster.CAFile, c.cluster.CAData, c.userName}
}

type file struct {
	CurrentContext string `yaml:"current-context"`
	Contexts       []entry
	Clusters       []entry
	Users          []entry
}

// entry is an element of one of the three lists.
type entry struct {
	Name    string
	Context struct{ Cluster, User, Namespace string }
	Cluster cluster
	User    user

	dir string // of its file, to which its paths are relative
}

type cluster struct {
	Server     string
	CAFile     string `yaml:"certificate-authority"`
	CAData     string `yaml:"certificate-authority-data"`
	Insecure   bool   `yaml:"insecure-skip-tls-verify"`
	ServerName string `yaml:"tls-server-name"`
	Proxy      string `yaml:"proxy-url"`
	Extensions []struct {
		Name      string
		Extension any
	}
}

type user struct {
	Token     string
	TokenFile string `yaml:"tokenFile"`
	CertFile  string `yaml:"client-certificate"`
	CertData  string `yaml:"client-certificate-data"`
	KeyFile   string `yaml:"client-key"`
	KeyData   string `yaml:"client-key-data"`
	Exec      *plugin

	// These are not supported. Ignoring them would send requests as somebody else.
	Username     string
	AuthProvider any `yaml:"auth-provider"`
	As           string
}

// Load returns the context with the given name, or the current one if name is empty. As in kubectl, the first file that
// defines a name or the current context wins. Errors match driver.ErrInvalid, and contain no credential.
func Load(files []string, name string) (*Context, error) {
	var all file
	for _, path := range files {
		f, err := read(path)
		if err != nil {
			return nil, err
		}
		name = cmp.Or(name, f.CurrentContext)
		all.Contexts = append(all.Contexts, f.Contexts...)
		all.Clusters = append(all.Clusters, f.Clusters...)
		all.Users = append(all.Users, f.Users...)
	}
	if name == "" {
		return nil, invalid("no current context is set: add ?context=NAME to the URL, or run kubectl config use-context")
	}
	context, err := find(all.Contexts, "context", name)
	if err != nil {
		return nil, err
	}
	e, err := find(all.Clusters, "cluster", context.Context.Cluster)
	if err != nil {
		return nil, err
	}
	c := &Context{Server: e.Cluster.Server, Namespace: cmp.Or(context.Context.Namespace, "default"), cluster: e.Cluster}
	if c.Server != "" && !strings.Contains(c.Server, "://") {
		c.Server = "https://" + c.Server
	}
	e.resolve(&c.cluster.CAFile)
	if context.Context.User == "" {
		return c, nil
	}
	if e, err = find(all.Users, "user", context.Context.User); err != nil {
		return nil, err
	}
	c.user, c.userName = e.User, e.Name
	if c.user.Username != "" || c.user.AuthProvider != nil || c.user.As != "" {
		return nil, invalid("user %q has a username, an auth-provider or impersonation, which pawl does not support: "+
			"use a token, a client certificate or an exec plugin", e.Name)
	}
	e.resolve(&c.user.TokenFile, &c.user.CertFile, &c.user.KeyFile)
	if p := c.user.Exec; p != nil && filepath.Base(p.Command) != p.Command { // A bare name is looked up in PATH.
		e.resolve(&p.Command)
	}
	return c, nil
}

var linePattern = regexp.MustCompile(`line \d+`)

func read(path string) (f file, err error) {
	text, err := os.ReadFile(path)
	if err != nil && (len(path) > 255 || strings.Contains(path, "\n")) { // It may be the content, with credentials.
		return f, invalid("%v: KUBECONFIG and ?kubeconfig= take the path of a file, not its content", withoutPath(err))
	} else if err != nil {
		return f, invalid("%v", err)
	}
	if err := yaml.Unmarshal(text, &f); err != nil { // The parser's message quotes values.
		return f, invalid("%s is malformed at %s: check it with kubectl config view", path,
			cmp.Or(linePattern.FindString(err.Error()), "an unknown line"))
	}
	if path, err = filepath.Abs(path); err != nil {
		return f, invalid("%v", err)
	}
	for _, list := range [][]entry{f.Clusters, f.Users} {
		for i := range list {
			list[i].dir = filepath.Dir(path)
		}
	}
	return f, nil
}

// withoutPath returns the cause of a file's error.
func withoutPath(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

func find(list []entry, what, name string) (entry, error) {
	i := slices.IndexFunc(list, func(e entry) bool { return e.Name == name })
	if i < 0 {
		return entry{}, invalid("there is no %s %.80q: kubectl config get-%[1]ss lists them", what, name)
	}
	return list[i], nil
}

// resolve makes the entry's relative paths absolute.
func (e entry) resolve(paths ...*string) {
	for _, p := range paths {
		if *p != "" && !filepath.IsAbs(*p) {
			*p = filepath.Join(e.dir, *p)
		}
	}
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("kubeconfig: %w: %s", driver.ErrInvalid, fmt.Sprintf(format, args...))
}
