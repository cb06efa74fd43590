//go:build !unix || aix || solaris

package kubeconfig

import "context"

// lockLogin does nothing on this system, so processes may refresh their tokens at the same time, as those of kubectl do.
func lockLogin(context.Context, string) (unlock func()) { return func() {} }
