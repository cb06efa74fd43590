package fence

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Handler is an [http.Handler] that fences the requests for Next. It claims the resource that a request addresses, with
// the request's fencing token, and calls Next only if the claim succeeds. The request then carries the lease in its
// context ([FromContext]). Clients use a [Transport].
//
// Requests for one resource run one at a time, because otherwise a slow request could write after a newer holder's
// request has read. A Handler can ensure that only within its own process. If several processes serve one resource,
// Next must claim again where it writes. For that it uses the lease from its context, and a guard that is atomic with
// the write ([Table], redisfence.Script). If Next does so, you may set Parallel.
//
// A rejected request never reaches Next. The response is application/problem+json (RFC 9457) with one of these codes:
//
//	412  the token is stale; the header Pawl-Seen has the high-water mark  (ErrStale)
//	428  the request has no token                                          (ErrNoToken)
//	400  malformed headers, a token ahead of the clock, no resource, or a write with a shared lease
//	503  the guard failed, or the request was cancelled while it waited
//
// # Trust
//
// The headers are not authenticated. A client that sends a made-up token with an exclusive lease locks out the real
// holders until their tokens have grown larger, which can take as long as [Handler.Ahead]. So admit only authenticated
// clients, for instance by certificates as in the example. A request with a shared lease ([WithSharedLease]) is checked
// but does not raise the high-water mark, so it locks out nobody.
//
// After a wrong high-water mark, the command "pawl raise" makes the real tokens continue above it. Never lower the
// mark: that would admit the late write of a paused holder.
//
// Guard, Resource and Next are required. A Handler is safe for concurrent use and must not be copied after first use.
type Handler struct {
	Guard    Guard
	Resource func(*http.Request) string // names the resource that a request addresses; "" is rejected
	Next     http.Handler
	Parallel bool // requests for one resource may run at the same time

	// OnError receives the details that the client is not shown: the errors of the guard, and the address of each
	// client that sends a token too far ahead of the clock. It may be called concurrently.
	OnError func(error)

	// Ahead is how far a token may be ahead of this server's clock. The tokens of Redis, SQL databases and files are
	// microseconds since 1970, or a little more. Default: a day.
	//
	// A negative value means no limit. Use it for a backend whose tokens are unrelated to the clock and can exceed it.
	// ZooKeeper's tokens do so after some 1,600 leader elections.
	Ahead time.Duration

	// Turn is how long a request may run while another one waits for the same resource. Default: 10 s.
	//
	// After that time, the context of the running request is cancelled, and reading its body fails. A second later,
	// writing its response fails too. Next must then return. A newer holder's request overtakes the waiting requests of
	// older holders, so it waits for one Turn at most, however many of those requests hang.
	Turn time.Duration

	serializer serializer
}

// problem is the body of a rejection.
type problem struct {
	Title    string `json:"title"`
	Status   int    `json:"status"`
	Detail   string `json:"detail"`
	Resource string `json:"resource,omitempty"`
	Token    int64  `json:"token,omitempty,string"` // as text: JavaScript's numbers end at 2^53
	Seen     int64  `json:"seen,omitempty,string"`
}

func (p problem) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/problem+json")
	if p.Seen != 0 {
		w.Header().Set(SeenHeader, strconv.FormatInt(p.Seen, 10))
	}
	w.WriteHeader(p.Status)
	json.NewEncoder(w).Encode(p) // the client may be gone
}

// ServeHTTP claims the token and calls Next. It blocks behind other requests for the resource until r's context ends.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h.Guard == nil || h.Resource == nil || h.Next == nil {
		problem{Title: "misconfigured", Status: http.StatusInternalServerError,
			Detail: "fence.Handler needs Guard, Resource and Next"}.write(w)
		return
	}

	resource := strings.Clone(h.Resource(r)) // The queue of the resource can outlive this request.
	bad := func(detail string) {
		problem{Title: "bad request", Status: http.StatusBadRequest, Detail: detail, Resource: resource}.write(w)
	}
	if resource == "" {
		bad("the request addresses no guarded resource")
		return
	}

	if r.Header.Get(TokenHeader) == "" {
		problem{Title: "token required", Status: http.StatusPreconditionRequired, Resource: resource,
			Detail: "acquire the lock first, and send its token in " + TokenHeader + " and its hold ID in " +
				HoldHeader}.write(w)
		return
	}

	l, shared, err := parseLease(r, resource)
	if err != nil {
		bad(err.Error())
		return
	}
	if shared && r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions {
		bad(r.Method + " needs an exclusive lease: a shared one only reads")
		return
	}
	if ahead := cmp.Or(h.Ahead, 24*time.Hour); ahead > 0 && l.Token() > time.Now().Add(ahead).UnixMicro() {
		h.report(fmt.Errorf("fence: %q: %s sent the token %d, which is more than %v ahead of the clock", resource,
			r.RemoteAddr, l.Token(), ahead))
		bad(fmt.Sprintf("the token is more than %v ahead of this server's clock: no backend has issued it", ahead))
		return
	}

	claim, with := h.Guard.Claim, WithLease
	if shared { // its token is not authenticated either, so it must not lock anybody out
		claim, with = h.Guard.Check, WithSharedLease
	}
	serve := func(r *http.Request) {
		if err := claim(r.Context(), resource, l); err != nil {
			h.refuse(w, resource, l, err)
			return
		}
		h.Next.ServeHTTP(w, r.WithContext(with(r.Context(), l)))
	}

	if h.Parallel {
		serve(r)
	} else if !h.serializer.run(w, r, resource, l.Token(), shared, cmp.Or(h.Turn, 10*time.Second), serve) {
		problem{Title: "not served", Status: http.StatusServiceUnavailable,
			Detail: "the request was cancelled while it waited", Resource: resource}.write(w)
	}
}

func (h *Handler) refuse(w http.ResponseWriter, resource string, l Lease, err error) {
	p := problem{Resource: resource, Token: l.Token()}
	switch stale, ok := errors.AsType[*StaleError](err); {
	case ok:
		p.Title, p.Status, p.Detail, p.Seen = "stale token", http.StatusPreconditionFailed, stale.Error(), stale.Seen
	case errors.Is(err, ErrStale), errors.Is(err, ErrNoToken):
		p.Title, p.Status, p.Detail = "stale token", http.StatusPreconditionFailed, "the guard refuses the token"
	default: // err may contain details that the client must not see
		p.Title, p.Status, p.Detail = "guard unavailable", http.StatusServiceUnavailable,
			"the guard failed; the request was not applied"
		h.report(err)
	}
	p.write(w)
}

func (h *Handler) report(err error) {
	if h.OnError != nil {
		h.OnError(err)
	}
}
