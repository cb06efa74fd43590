package etcdlock

import (
	"context"
	"crypto/tls"
	"net"

	"google.golang.org/grpc/credentials"
)

// reloadingTLS secures each connection with the configuration of that moment, so that renewed certificates are used.
type reloadingTLS struct {
	credentials.TransportCredentials
	config func() *tls.Config
}

func newReloadingTLS(config func() *tls.Config) credentials.TransportCredentials {
	return &reloadingTLS{credentials.NewTLS(config()), config}
}

func (r *reloadingTLS) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn,
	credentials.AuthInfo, error) {
	return credentials.NewTLS(r.config()).ClientHandshake(ctx, authority, conn)
}

func (r *reloadingTLS) Clone() credentials.TransportCredentials { return newReloadingTLS(r.config) }
