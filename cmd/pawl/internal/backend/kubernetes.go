package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/kubeconfig"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
	"github.com/pawl-lock/pawl/kubelock"
)

// PluginTimeout is how long a credential plugin may run by default. Some wait for a login in a browser.
const PluginTimeout = time.Minute

// Cluster says what a kubernetes:// URL has selected.
type Cluster struct {
	Description string   // the context, the server and the namespace, without any credential
	Warnings    []string // about a choice that the user may not expect

	context   *kubeconfig.Context // nil: the pod's service account
	namespace string
}

// Timeouts bound the two steps of [OpenKubernetes].
type Timeouts struct{ Plugin, Connect time.Duration }

// OpenKubernetes is [Open] for kubernetes://[namespace][?kubeconfig=file&context=name]. It also returns what the URL has
// selected. A credential plugin runs first, so that it uses up neither the timeout for connecting nor that of the first
// request for a lock.
func OpenKubernetes(ctx context.Context, raw, prefix string, limits Timeouts) (driver.Driver, *Cluster, error) {
	d, cluster, err := openKubernetes(ctx, raw, prefix, limits)
	if err != nil {
		return nil, nil, newOpenError(raw, err)
	}
	return d, cluster, nil
}

func openKubernetes(ctx context.Context, raw, prefix string, limits Timeouts) (driver.Driver, *Cluster, error) {
	u, err := storeurl.Parse(raw)
	if err != nil {
		return nil, nil, err
	}
	file, name := u.Take("kubeconfig"), u.Take("context")
	o, err := kubelock.ParseURL(u.Encode())
	if err != nil {
		return nil, nil, err
	}
	o.Prefix += prefix
	cluster, err := selectCluster(file, name, o.Namespace)
	if err != nil {
		return nil, nil, err
	}
	o.Namespace = cluster.namespace
	d, err := cluster.connect(ctx, o, limits)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", cluster.Description, err)
	}
	return d, cluster, nil
}

// connect gets the credentials, and checks that the server accepts them.
func (c *Cluster) connect(ctx context.Context, o kubelock.Options, limits Timeouts) (*kubelock.Driver, error) {
	d, err := c.newDriver(ctx, o, limits.Plugin)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(ctx, limits.Connect)
	defer stop()
	if err := d.Ping(ctx); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

func (c *Cluster) newDriver(ctx context.Context, o kubelock.Options, timeout time.Duration) (*kubelock.Driver, error) {
	if c.context == nil {
		return kubelock.InCluster(o)
	}
	client, err := c.context.Client()
	if err != nil {
		return nil, err
	}
	d, err := kubelock.New(client, c.context.Server, o)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	err = kubeconfig.Authenticate(ctx, client)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: run kubectl to log in, or allow more time with --store-timeout", err)
	}
	if err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// namespaceFile has the namespace of a pod's service account. It is a variable for tests.
var namespaceFile = "/var/run/secrets/kubernetes.io/serviceaccount/namespace"

func inPod() bool { return os.Getenv("KUBERNETES_SERVICE_HOST") != "" }

// selectCluster applies the URL's parameters kubeconfig and context, and its namespace. Each may be empty.
//
// A context without a namespace means "default", while a pod without a kubeconfig uses its own. So in a pod such a context
// is refused. The namespace selects the locks: with another rule, an upgrade would give them two holders. For the same
// reason pawl ignores POD_NAMESPACE, which kubectl reads.
func selectCluster(file, name, namespace string) (*Cluster, error) {
	context, err := loadKubeconfig(file, name)
	if err != nil {
		return nil, err
	}
	var podNamespace string
	if inPod() {
		text, _ := os.ReadFile(namespaceFile) // kubelock.InCluster reports the error if the file is needed.
		podNamespace = strings.TrimSpace(string(text))
	}
	unnamed := namespace == "" && context != nil && !context.HasNamespace
	if unnamed && podNamespace != "" && podNamespace != context.Namespace {
		return nil, &URLError{fmt.Sprintf("the kubeconfig's context names no namespace, so this pod would have other locks "+
			"than one without a kubeconfig: write kubernetes://%s for the context's default, or kubernetes://%s for the "+
			"pod's own namespace", context.Namespace, podNamespace)}
	}

	c := &Cluster{context: context}
	if context == nil {
		c.namespace = cmp.Or(namespace, podNamespace)
		c.Description = fmt.Sprintf("the pod's service account, server %s, namespace %q",
			net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")), c.namespace)
	} else {
		c.namespace = cmp.Or(namespace, context.Namespace)
		c.Description = fmt.Sprintf("%s, namespace %q", context, c.namespace)
	}
	if context == nil && len(kubeconfigFiles(file)) > 0 {
		c.Warnings = append(c.Warnings, "the kubeconfig selects no cluster: locking in the pod's own cluster, with its "+
			"service account")
	}
	return c, nil
}

// kubeconfigFiles returns the files to read, given the parameter kubeconfig.
func kubeconfigFiles(file string) []string {
	if file != "" {
		return []string{file}
	}
	return kubeconfig.DefaultFiles()
}

// loadKubeconfig returns the context that the parameters kubeconfig and context select, or nil for the pod's service
// account. As kubectl does, it prefers a kubeconfig that selects a cluster.
func loadKubeconfig(file, name string) (*kubeconfig.Context, error) {
	if files := kubeconfigFiles(file); len(files) > 0 {
		c, err := kubeconfig.Load(files, name)
		if errors.Is(err, kubeconfig.ErrNoCluster) && name == "" && inPod() {
			return nil, nil
		}
		return c, err
	}
	// A KUBECONFIG or a context that cannot be found must not select the pod's cluster instead.
	if name != "" || os.Getenv(kubeconfig.Variable) != "" || !inPod() {
		return nil, &URLError{"no kubeconfig was found: set KUBECONFIG to the path of a file, or add ?kubeconfig=FILE " +
			"to the URL. In a pod, omit both to use its service account"}
	}
	return nil, nil
}
