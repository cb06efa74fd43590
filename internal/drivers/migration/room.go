package migration

import "context"

type roomKey struct{}

// WithRoom tells a migration how many bytes its backups may take on a Redis that hides its memory limit.
func WithRoom(ctx context.Context, bytes int64) context.Context {
	return context.WithValue(ctx, roomKey{}, bytes)
}

// StatedRoom returns the bytes of WithRoom, or 0.
func StatedRoom(ctx context.Context) int64 {
	bytes, _ := ctx.Value(roomKey{}).(int64)
	return bytes
}
