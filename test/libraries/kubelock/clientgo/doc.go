// Package clientgo tests kubelock against client-go's leader election on a real API server.
package clientgo
