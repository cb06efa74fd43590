package idempotency

import (
	"crypto/rand"
	"fmt"
	"maps"
	"math"
	"net/http"
	"strings"
	"time"
)

// recorder is the handler's ResponseWriter. It buffers the response, so that it is recorded before the client sees it.
// Once the body exceeds the limit, it passes the response on as it is written.
//
// It has no Unwrap method, with which a handler could hijack the connection and respond without a record.
type recorder struct {
	w     http.ResponseWriter
	limit int

	outer   http.Header // as outer middleware left it
	header  http.Header // the handler's; it begins as a copy of outer
	written http.Header // header when the status was set
	status  int         // 0 until it is set
	body    []byte
	started bool // the status and the buffered body were written to w

	replaced  bool   // the response is a problem of the middleware, to which nothing may be added
	silentRun string // a random ID, if the handler returned without a status
	onLate    func() // set by reopen
}

func newRecorder(w http.ResponseWriter, limit int) *recorder {
	return &recorder{w: w, limit: limit, outer: w.Header().Clone(), header: w.Header().Clone()}
}

func (r *recorder) Header() http.Header { return r.header }

func (r *recorder) WriteHeader(status int) {
	if r.status != 0 {
		return
	}
	if status < 100 || status > 999 { // net/http would panic too, but after the status was recorded
		panic(fmt.Sprintf("invalid WriteHeader code %d", status))
	}
	if status < 200 {
		return
	}
	r.status = status
	r.written = r.header.Clone()
	if r.onLate != nil {
		r.onLate()
		r.start()
	}
}

// Write never reports an error of the connection, since a disconnect must not stop the handler.
func (r *recorder) Write(p []byte) (int, error) {
	if r.replaced {
		return 0, http.ErrHandlerTimeout
	}
	r.WriteHeader(http.StatusOK)
	if len(p) > 0 && (r.status == http.StatusNoContent || r.status == http.StatusNotModified) {
		return 0, http.ErrBodyNotAllowed
	}
	if len(p) > r.limit-len(r.body) {
		r.start()
	}
	if r.started {
		r.w.Write(p)
	} else {
		r.body = append(r.body, p...)
	}
	return len(p), nil
}

// Flush sets the status, as it does in net/http. It sends nothing while the response is buffered.
func (r *recorder) Flush() {
	r.WriteHeader(http.StatusOK)
	if r.started {
		http.NewResponseController(r.w).Flush()
	}
}

// SetReadDeadline is for http.ResponseController.
func (r *recorder) SetReadDeadline(t time.Time) error {
	return http.NewResponseController(r.w).SetReadDeadline(t)
}

// SetWriteDeadline is for http.ResponseController.
func (r *recorder) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(r.w).SetWriteDeadline(t)
}

// start writes the headers, the status and the buffered body to w, unless that was done.
func (r *recorder) start() {
	if r.started {
		return
	}
	r.started = true
	r.copyHeader()
	r.w.WriteHeader(r.status)
	if len(r.body) > 0 {
		r.w.Write(r.body)
	}
}

// copyHeader applies the handler's headers to w.
func (r *recorder) copyHeader() { changesBetween(r.outer, r.written).applyTo(r.w.Header()) }

// assumeOK sets the status of a handler that has returned without one.
func (r *recorder) assumeOK() {
	r.silentRun = rand.Text()
	r.WriteHeader(http.StatusOK)
}

// replaceWith responds with p in place of a handler that has written no status. Its headers do not describe p.
func (r *recorder) replaceWith(p *problem) {
	r.header = r.outer.Clone()
	r.limit = math.MaxInt
	p.send(r)
	r.replaced = true
}

// invitesRetry reports whether the response says that the request has had no effect, or that it is safe to repeat.
// A failure says so only by a Retry-After of the handler, since it may follow the effect.
func (r *recorder) invitesRetry() bool {
	switch {
	case r.status == http.StatusConflict, r.status == http.StatusTooEarly, r.status == http.StatusTooManyRequests:
		return true
	case r.status == http.StatusRequestTimeout, r.status >= http.StatusInternalServerError:
		return len(changesBetween(r.outer, r.written)["Retry-After"]) > 0
	}
	return false
}

// reopen discards the buffered response, and passes later writes on to w. It is for a framework that keeps r after the
// handler has ended, to write an error. onLate is called before such a status is sent.
func (r *recorder) reopen(onLate func()) {
	if r.started {
		return
	}
	*r = recorder{w: r.w, outer: r.w.Header().Clone(), header: r.w.Header(), onLate: onLate}
}

// send writes the rest of the response to w, after the handler has returned.
func (r *recorder) send() {
	r.start()
	sendTrailer(r.w, r.trailer())
}

// trailer returns the trailers that the handler set after the status. Its other late changes have no effect.
func (r *recorder) trailer() changes {
	declared := map[string]bool{}
	for _, list := range r.written.Values("Trailer") {
		for name := range strings.SplitSeq(list, ",") {
			declared[http.CanonicalHeaderKey(strings.TrimSpace(name))] = true
		}
	}
	late := changesBetween(r.written, r.header)
	maps.DeleteFunc(late, func(name string, _ [][]byte) bool {
		return !declared[name] && !strings.HasPrefix(name, http.TrailerPrefix)
	})
	return late
}

// record returns what to store of the response, after the handler has returned and before send.
func (r *recorder) record(req *request) record {
	full := record{
		Fingerprint: req.fingerprint,
		Multipart:   req.multipart,
		SilentRun:   r.silentRun,
		Status:      r.status,
		Header:      changesBetween(r.outer, r.written).withoutCookies(),
		Body:        r.body,
		Trailer:     r.trailer().withoutCookies(),
	}
	if r.started || full.size() > r.limit {
		return full.withoutResponse()
	}
	return full
}
