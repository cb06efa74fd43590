package ginidempotency

import (
	"bufio"
	"context"
	"net"
	"net/http"

	"github.com/gin-gonic/gin"
)

// writer is the gin.ResponseWriter of the handlers. As in gin, the status can change until the first write.
type writer struct {
	recorder http.ResponseWriter
	ctx      context.Context // of the handlers

	status int  // at first that of earlier middleware, or gin's 404 or 405
	chosen bool // a handler has set the status
	size   int  // -1 until the status is written
}

func newWriter(c *gin.Context, recorder http.ResponseWriter) *writer {
	return &writer{recorder: recorder, ctx: c.Request.Context(), status: c.Writer.Status(), size: -1}
}

func (w *writer) Header() http.Header               { return w.recorder.Header() }
func (w *writer) Unwrap() http.ResponseWriter       { return w.recorder }
func (w *writer) Status() int                       { return w.status }
func (w *writer) Size() int                         { return w.size }
func (w *writer) Written() bool                     { return w.size >= 0 }
func (w *writer) WriteString(s string) (int, error) { return w.Write([]byte(s)) }
func (w *writer) Pusher() http.Pusher               { return nil }

func (w *writer) WriteHeader(status int) {
	if status > 0 && !w.Written() {
		w.status = status
		w.chosen = true
	}
}

func (w *writer) WriteHeaderNow() {
	if !w.Written() {
		w.size = 0
		w.recorder.WriteHeader(w.status)
	}
}

func (w *writer) Write(p []byte) (int, error) {
	w.WriteHeaderNow()
	n, err := w.recorder.Write(p)
	w.size += n
	return n, err
}

func (w *writer) Flush() {
	w.WriteHeaderNow()
	http.NewResponseController(w.recorder).Flush()
}

func (w *writer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return nil, nil, http.ErrNotSupported
}

// CloseNotify ends c.Stream. It ignores a disconnect, after which a retry would get a part of the response.
func (w *writer) CloseNotify() <-chan bool {
	ended := make(chan bool, 1)
	context.AfterFunc(w.ctx, func() { ended <- true })
	return ended
}

// finalWriter is the writer of earlier middleware after c.Error. It drops changes to the response, which a retry would
// not get, since a replay has no c.Errors.
type finalWriter struct{ gin.ResponseWriter }

func (w finalWriter) Header() http.Header             { return w.ResponseWriter.Header().Clone() }
func (finalWriter) WriteHeader(int)                   {}
func (finalWriter) Write(p []byte) (int, error)       { return len(p), nil }
func (finalWriter) WriteString(s string) (int, error) { return len(s), nil }

// lateWriter is the writer of earlier middleware after handlers that have written nothing, which is recorded as 200.
// It reports a failure to the recorder, so that later retries get that status.
type lateWriter struct {
	gin.ResponseWriter
	recorder http.ResponseWriter
}

func (w lateWriter) WriteHeader(status int) {
	if status >= http.StatusBadRequest {
		w.recorder.WriteHeader(status)
	}
	w.ResponseWriter.WriteHeader(status)
}
