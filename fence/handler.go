package fence

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

// Handler is an http.Handler that lets a request through to Next only after its token was claimed for the resource that
// it is about, and the one that passes carries the lease in its context ([FromContext]). Clients use a [Transport].
//
// Requests for one resource run one after the other, since a claim holds only for the instant in which it runs: without
// this, a slow request could write after a newer holder's request has read. That holds within this process. Where
// several processes serve one resource, Next claims again where it writes, with the lease from its context and a
// guard that is one step with the write ([Table], redisfence.Script); then Parallel may be set.
//
// What is refused never reaches Next, and is told as application/problem+json (RFC 9457) with one of these codes:
//
//	412  the token is stale; the header Pawl-Seen has the newest      (ErrStale)
//	428  the request has no token                                     (ErrNoToken)
//	400  malformed headers, a token ahead of the clock, no resource, or a shared lease that wants to write
//	503  the guard did not answer, or the client went while it waited for its turn
//
// # Whom it trusts
//
// The headers are believed. Whoever can send a request with an exclusive lease can show a number that nobody has given
// out, and so shut out the true holders until their tokens are larger: a day, by the default of Ahead. So let in only
// clients that have proved who they are, such as with certificates: see the example. A request with a shared lease
// ([WithSharedLease]) shuts out nobody: it is checked, and leaves no mark.
//
// After a wrong mark the command "pawl raise" lets the true tokens begin above it. Never lower a mark: the late write
// of a holder that was paused would get in.
//
// Guard, Resource and Next are required. It is safe for concurrent use and must not be copied after its first use.
type Handler struct {
	Guard    Guard
	Resource func(*http.Request) string // what the request is about; "" is refused
	Next     http.Handler
	Parallel bool // requests for one resource may run at the same time

	// OnError is told what the client is not: why a guard did not answer, and who shows impossible tokens. It may
	// be called concurrently.
	OnError func(error)

	// Ahead is how far a token may be ahead of this server's clock. The tokens of Redis, SQL databases and files are
	// microseconds since 1970, or a little more. Default: a day. Negative: no limit, for stores whose tokens have
	// nothing to do with a clock and are larger: ZooKeeper's, after some 1,600 elections.
	Ahead time.Duration

	// Turn is how long a request may take while another one waits for the same resource. Then its context ends, and
	// reading its body fails, so that an upload that hangs does not keep newer holders out; Next must return then.
	// Default: 10 s.
	Turn time.Duration

	serial serial
}

// problem is the body of a refusal.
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

// ServeHTTP claims and serves. It waits for its turn until the request's context ends.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h.Guard == nil || h.Resource == nil || h.Next == nil {
		problem{Title: "misconfigured", Status: http.StatusInternalServerError,
			Detail: "fence.Handler needs Guard, Resource and Next"}.write(w)
		return
	}
	resource := h.Resource(r)
	bad := func(detail string) {
		problem{Title: "bad request", Status: http.StatusBadRequest, Detail: detail, Resource: resource}.write(w)
	}
	if resource == "" {
		bad("the request is about no guarded resource")
		return
	}
	if r.Header.Get(TokenHeader) == "" {
		problem{Title: "token required", Status: http.StatusPreconditionRequired, Resource: resource,
			Detail: "take the lock first, and show its token in " + TokenHeader + " and its hold in " +
				HoldHeader}.write(w)
		return
	}
	l, shared, err := received(r, resource)
	if err != nil {
		bad(err.Error())
		return
	}
	if shared && r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions {
		bad(r.Method + " needs an exclusive lease: a shared one only reads")
		return
	}
	if ahead := cmp.Or(h.Ahead, 24*time.Hour); ahead > 0 && l.Token() > time.Now().Add(ahead).UnixMicro() {
		h.report(fmt.Errorf("fence: %q: %s shows the token %d, which is more than %v ahead of the clock", resource,
			r.RemoteAddr, l.Token(), ahead))
		bad(fmt.Sprintf("the token is more than %v ahead of this server's clock: no store has given it out", ahead))
		return
	}
	claim, with := h.Guard.Claim, WithLease
	if shared { // its number is believed, too, so it must not keep anybody out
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
	} else if !h.serial.run(w, r, resource, cmp.Or(h.Turn, 10*time.Second), serve) {
		problem{Title: "not served", Status: http.StatusServiceUnavailable,
			Detail: "the request ended before its turn", Resource: resource}.write(w)
	}
}

func (h *Handler) refuse(w http.ResponseWriter, resource string, l Lease, err error) {
	p := problem{Resource: resource, Token: l.Token()}
	switch stale, ok := errors.AsType[*StaleError](err); {
	case ok:
		p.Title, p.Status, p.Detail, p.Seen = "stale token", http.StatusPreconditionFailed, stale.Error(), stale.Seen
	case errors.Is(err, ErrStale), errors.Is(err, ErrNoToken):
		p.Title, p.Status, p.Detail = "stale token", http.StatusPreconditionFailed, "the guard refuses the token"
	default: // err may name what the client need not know
		p.Title, p.Status, p.Detail = "guard unavailable", http.StatusServiceUnavailable,
			"the guard did not answer; nothing was done"
		h.report(err)
	}
	p.write(w)
}

func (h *Handler) report(err error) {
	if h.OnError != nil {
		h.OnError(err)
	}
}
