// Package kubeconfig makes an HTTP client for a Kubernetes API server from kubectl's configuration files, without
// client-go. It supports tokens, token files, client certificates, passwords, credential plugins, OIDC logins
// and impersonation.
package kubeconfig

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// Variable names the configuration files, separated as in PATH.
const Variable = "KUBECONFIG"

// ErrNoCluster is matched by the error for a configuration whose current context is not set or names no cluster.
var ErrNoCluster = errors.New("no cluster is selected")

// DefaultFiles returns the files that kubectl would read: those of KUBECONFIG, or else ~/.kube/config. It leaves out
// files that do not exist. If none does, it tries KUBECONFIG without the quotes and the whitespace around it.
func DefaultFiles() []string {
	list := os.Getenv(Variable)
	if home, err := os.UserHomeDir(); list == "" && err == nil {
		return existing([]string{filepath.Join(home, ".kube", "config")})
	}
	if files := existing(filepath.SplitList(list)); len(files) > 0 {
		return files
	}
	return existing(filepath.SplitList(textfile.Unquote(list)))
}

func existing(files []string) []string {
	return slices.DeleteFunc(files, func(name string) bool {
		_, err := os.Stat(name)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// Context is one context of a configuration, with its cluster and user.
type Context struct {
	Server       string // the URL of the API server
	Namespace    string // "default" if the context has none
	HasNamespace bool   // the context names its namespace

	name     string
	cluster  cluster
	user     user
	userName string
	userFile string // that defines the user
}

// String names the context and its server, without any credential.
func (c *Context) String() string {
	u, err := url.Parse(c.Server)
	if err != nil || u.Host == "" || strings.Contains(c.Server, "@") {
		return fmt.Sprintf("context %.200q", c.name)
	}
	return fmt.Sprintf("context %.200q, server %s://%s%s", c.name, u.Scheme, u.Host, u.EscapedPath())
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

	file string // that defines it; its paths are relative to that file's directory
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
	Username  string
	Password  string

	Exec         *plugin
	AuthProvider *authProvider `yaml:"auth-provider"`

	As       string
	AsUID    string              `yaml:"as-uid"`
	AsGroups []string            `yaml:"as-groups"`
	AsExtra  map[string][]string `yaml:"as-user-extra"`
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
		return nil, noCluster("no current context is set")
	}
	context, err := find(all.Contexts, "context", name)
	if err != nil {
		return nil, err
	}
	e, err := find(all.Clusters, "cluster", context.Context.Cluster)
	if err != nil && context.Context.Cluster == "" {
		return nil, noCluster(fmt.Sprintf("the context %.200q names none", name))
	} else if err != nil {
		return nil, fmt.Errorf("context %.200q: %w", name, err)
	}
	c := &Context{Server: e.Cluster.Server, Namespace: cmp.Or(context.Context.Namespace, "default"),
		HasNamespace: context.Context.Namespace != "", name: name, cluster: e.Cluster}
	if c.Server != "" && !strings.Contains(c.Server, "://") {
		c.Server = "https://" + c.Server
	}
	e.resolve(&c.cluster.CAFile)
	if context.Context.User == "" {
		return c, nil
	}
	e, err = find(all.Users, "user", context.Context.User)
	if err != nil && strings.HasPrefix(c.Server, "http://") { // such as kubectl proxy, which gets no credentials
		return c, nil
	} else if err != nil {
		return nil, fmt.Errorf("context %.200q: %w", name, err)
	}
	c.user, c.userName, c.userFile = e.User, e.Name, e.file
	e.resolve(&c.user.TokenFile, &c.user.CertFile, &c.user.KeyFile)
	if p := c.user.Exec; p != nil && filepath.Base(p.Command) != p.Command { // A bare name is looked up in PATH.
		e.resolve(&p.Command)
	}
	return c, nil
}

var linePattern = regexp.MustCompile(`line \d+`)

func read(path string) (f file, err error) {
	text, err := textfile.ReadCached(path)
	if err != nil {
		return f, invalid("%v", err)
	}
	if err := decode(text, &f); err != nil { // The parser's message quotes values.
		return f, invalid("%s is malformed at %s: %s", path,
			cmp.Or(linePattern.FindString(err.Error()), "an unknown line"), syntaxRemedy(string(text)))
	}
	path, err = filepath.Abs(textfile.Locate(path))
	if err != nil {
		return f, invalid("%v", err)
	}
	for _, list := range [][]entry{f.Clusters, f.Users} {
		for i := range list {
			list[i].file = path
		}
	}
	return f, nil
}

// syntaxRemedy returns the advice for a file that cannot be parsed. Text that was copied from a web page often has one
// of these faults.
func syntaxRemedy(text string) string {
	switch {
	case strings.Contains(text, "```"):
		return "remove the lines with ```"
	case strings.Contains(text, "\u00a0"):
		return "replace its no-break spaces with ordinary ones"
	case strings.Contains(text, "\n\t") && !strings.HasPrefix(text, "{"): // JSON may have tabs.
		return "indent it with spaces, not tabs"
	}
	return "check it with kubectl config view"
}

// decode parses YAML as kubectl does: of a key that is repeated, the last value counts.
func decode(text []byte, f *file) error {
	var root yaml.Node
	if err := yaml.Unmarshal(text, &root); err != nil {
		return err
	}
	dropRepeatedKeys(&root)
	return root.Decode(f)
}

func dropRepeatedKeys(n *yaml.Node) {
	for _, child := range n.Content {
		dropRepeatedKeys(child)
	}
	if n.Kind != yaml.MappingNode {
		return
	}
	var kept []*yaml.Node
	position := map[string]int{} // of a key in kept
	for pair := range slices.Chunk(n.Content, 2) {
		key := pair[0]
		isName := key.Kind == yaml.ScalarNode && key.Value != "<<" // A second merge key adds to the first.
		if i, ok := position[key.Value]; ok && isName {
			copy(kept[i:], pair)
			continue
		}
		if isName {
			position[key.Value] = len(kept)
		}
		kept = append(kept, pair...)
	}
	n.Content = kept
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
			*p = filepath.Join(filepath.Dir(e.file), *p)
		}
	}
}

func noCluster(reason string) error {
	return fmt.Errorf("kubeconfig: %w: %w: %s: add ?context=NAME to the URL, or run kubectl config use-context",
		driver.ErrInvalid, ErrNoCluster, reason)
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("kubeconfig: %w: %s", driver.ErrInvalid, fmt.Sprintf(format, args...))
}
