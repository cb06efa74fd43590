// Package clientgo tests kubelock against client-go's leader election on a real API server. It is a module outside the
// workspace, so that nothing else depends on client-go.
package clientgo
