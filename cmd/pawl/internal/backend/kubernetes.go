package backend

import (
	"cmp"
	"os"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/kubeconfig"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/storeurl"
	"github.com/pawl-lock/pawl/kubelock"
)

// openKubernetes opens kubernetes://[namespace][?kubeconfig=file&context=name]. Like kubectl, it prefers a kubeconfig
// to the pod's service account.
func openKubernetes(raw, prefix string) (driver.Driver, error) {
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
	files := []string{file}
	if file == "" {
		files = kubeconfig.DefaultFiles()
	}
	if len(files) == 0 {
		// A KUBECONFIG or a context that cannot be found must not select the pod's cluster instead.
		if name != "" || os.Getenv(kubeconfig.Variable) != "" || os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
			return nil, &URLError{"no kubeconfig was found: set KUBECONFIG to an existing file, or add ?kubeconfig=FILE " +
				"to the URL. In a pod, omit both to use its service account"}
		}
		return opened(kubelock.InCluster(o))
	}
	c, err := kubeconfig.Load(files, name)
	if err != nil {
		return nil, err
	}
	client, err := c.Client()
	if err != nil {
		return nil, err
	}
	o.Namespace = cmp.Or(o.Namespace, c.Namespace)
	return opened(kubelock.New(client, c.Server, o))
}
