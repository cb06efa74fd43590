package session

import (
	"errors"
	"reflect"
	"time"
	"unsafe"

	"github.com/go-zookeeper/zk"
)

// Borrow returns a session over a connection that stays the caller's. It has none of the workarounds of the transport,
// and does not report the expiry of the session. With an error, only Timeout and Close of the session may be called.
func Borrow(conn *zk.Conn, acl []zk.ACL) (*Session, error) {
	s := newSession(acl)
	s.conn = conn
	s.timeout = func() time.Duration { return 0 }
	if conn == nil {
		return s, errors.New("the connection is nil")
	}
	field, ok := reflect.TypeFor[zk.Conn]().FieldByName("sessionTimeoutMs") // There is no method for it.
	if !ok || field.Type.Kind() != reflect.Int32 {
		return s, errors.New("this version of the client library hides its session timeout: use Open")
	}
	ms := (*int32)(unsafe.Add(unsafe.Pointer(conn), field.Offset))
	s.timeout = func() time.Duration { return readTimeout(ms) }
	if field, ok := reflect.TypeFor[zk.Conn]().FieldByName("shouldQuit"); ok && field.Type == reflect.TypeOf(s.quit) {
		s.quit = *(*chan struct{})(unsafe.Add(unsafe.Pointer(conn), field.Offset))
	}
	return s, nil
}

// ClosedByOwner reports whether a borrowed connection was closed. The library's errors for that are those of an outage.
func (s *Session) ClosedByOwner() bool {
	select {
	case <-s.quit:
		return true
	default:
		return false
	}
}

// readTimeout reads the library's field, which it writes without a lock whenever it connects. A read returns the old or
// the new value.
//
//go:norace
//go:noinline
func readTimeout(ms *int32) time.Duration { return time.Duration(*ms) * time.Millisecond }
