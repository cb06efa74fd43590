package backend

import (
	"cmp"
	"context"
	"os"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/kubeconfig"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/storeurl"
	"github.com/pawl-lock/pawl/kubelock"
)

// openKubernetes connects to kubernetes://[namespace][?kubeconfig=file&context=name]. A credential plugin runs now,
// and not within the timeout of the first request for a lock.
func openKubernetes(ctx context.Context, raw, prefix string) (driver.Driver, error) {
	d, err := newKubernetes(raw, prefix)
	if err != nil {
		return nil, err
	}
	if err := d.Ping(ctx); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// newKubernetes prefers a kubeconfig to the pod's service account, as kubectl does.
func newKubernetes(raw, prefix string) (*kubelock.Driver, error) {
	u, err := storeurl.Parse(raw)
	if err != nil {
		return nil, err
	}
	file, name := u.Take("kubeconfig"), u.Take("context")
	o, err := kubelock.ParseURL(u.Encode())
	if err != nil {
		return nil, err
	}
	o.Prefix += prefix
	c, err := loadKubeconfig(file, name)
	if err != nil {
		return nil, err
	}
	if c == nil {
		return kubelock.InCluster(o)
	}
	client, err := c.Client()
	if err != nil {
		return nil, err
	}
	o.Namespace = cmp.Or(o.Namespace, c.Namespace)
	return kubelock.New(client, c.Server, o)
}

// loadKubeconfig returns the context that the parameters kubeconfig and context select, or nil for the pod's service
// account.
func loadKubeconfig(file, name string) (*kubeconfig.Context, error) {
	files := []string{file}
	if file == "" {
		files = kubeconfig.DefaultFiles()
	}
	if len(files) > 0 {
		return kubeconfig.Load(files, name)
	}
	// A KUBECONFIG or a context that cannot be found must not select the pod's cluster instead.
	if name != "" || os.Getenv(kubeconfig.Variable) != "" || os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return nil, &URLError{"no kubeconfig was found: set KUBECONFIG to the path of a file, or add ?kubeconfig=FILE " +
			"to the URL. In a pod, omit both to use its service account"}
	}
	return nil, nil
}
