package frameworks

import (
	"bufio"
	"cmp"
	"net"
	"net/http"

	"github.com/gin-gonic/gin"
)

// Gin adapts the result of idempotency.Middleware to gin. If a handler only calls c.Error, 500 is recorded, even if outer
// middleware then writes another status. A handler that fails after c.Status must also call c.Abort.
func Gin(idempotent func(http.Handler) http.Handler) gin.HandlerFunc {
	return func(c *gin.Context) {
		writer, request := c.Writer, c.Request
		defer func() { c.Writer, c.Request = writer, request }()
		ran := false
		idempotent(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ran = true
			if r == request { // the request is not recorded
				c.Next()
				return
			}
			c.Request = r
			ginNext(c, w)
		})).ServeHTTP(writer, request)
		if !ran {
			c.Abort() // or gin would run the handler after a replay or a refusal
		}
	}
}

// ginNext runs the remaining handlers, and writes their response to w.
func ginNext(c *gin.Context, w http.ResponseWriter) {
	inner := &ginWriter{ResponseWriter: c.Writer, w: w, size: -1}
	if c.Writer.Status() != http.StatusOK {
		inner.status = c.Writer.Status() // gin sets 404 and 405 before it calls middleware
	}
	earlierErrors := len(c.Errors)
	c.Writer = inner
	c.Next()
	responded := inner.chosen && !c.IsAborted()
	failed := len(c.Errors) > earlierErrors && !responded
	if failed && inner.Status() < http.StatusBadRequest {
		inner.WriteHeader(http.StatusInternalServerError)
	}
	if inner.status != 0 {
		inner.WriteHeaderNow()
	}
}

// ginWriter is a gin.ResponseWriter that writes to w. As in gin, the status can change until the first write.
type ginWriter struct {
	gin.ResponseWriter // only for CloseNotify and Pusher

	w      http.ResponseWriter
	status int  // 0 until it is set
	chosen bool // a handler has set the status
	size   int  // -1 until the status is written
}

func (g *ginWriter) Header() http.Header               { return g.w.Header() }
func (g *ginWriter) Unwrap() http.ResponseWriter       { return g.w }
func (g *ginWriter) Status() int                       { return cmp.Or(g.status, http.StatusOK) }
func (g *ginWriter) Size() int                         { return g.size }
func (g *ginWriter) Written() bool                     { return g.size >= 0 }
func (g *ginWriter) WriteString(s string) (int, error) { return g.Write([]byte(s)) }

func (g *ginWriter) WriteHeader(status int) {
	if status > 0 && !g.Written() {
		g.status = status
		g.chosen = true
	}
}

func (g *ginWriter) WriteHeaderNow() {
	if !g.Written() {
		g.size = 0
		g.w.WriteHeader(g.Status())
	}
}

func (g *ginWriter) Write(p []byte) (int, error) {
	g.WriteHeaderNow()
	n, err := g.w.Write(p)
	g.size += n
	return n, err
}

func (g *ginWriter) Flush() {
	g.WriteHeaderNow()
	http.NewResponseController(g.w).Flush()
}

func (g *ginWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return nil, nil, http.ErrNotSupported
}
