package idempotency

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"strings"
)

const (
	keyHeader = "Idempotency-Key"
	maxKey    = 255
)

// request is a request whose key and body have been read.
type request struct {
	original    *http.Request
	body        []byte
	fingerprint string // equal for an exact retry
	multipart   string // equal for the same multipart form; "" for other bodies

	name      string // of its Once
	firstName string // name before any redirect
	redirects int    // the records of redirects that it has passed
}

// isExempt reports whether r goes straight to the handler.
func (h *handler) isExempt(r *http.Request) bool {
	hasKey := len(r.Header.Values(keyHeader)) > 0
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodConnect:
		return true
	case http.MethodPost, http.MethodPatch:
		return !hasKey && h.opts.OptionalKey
	}
	return !hasKey
}

// readRequest reads the key, the body and the user of r, or returns why r is refused.
func (h *handler) readRequest(w http.ResponseWriter, r *http.Request) (*request, *problem) {
	values := r.Header.Values(keyHeader)
	if len(values) == 0 {
		return nil, keyMissing
	}
	key, ok := parseKey(values[0])
	if !ok || len(values) > 1 {
		return nil, keyMalformed
	}
	body, refusal := readBody(w, r, int64(h.opts.MaxRequest))
	if refusal != nil {
		return nil, refusal
	}
	if len(body) == 0 && wasConsumed(r) {
		h.locks.Logger().Error("idempotency: outer middleware has read the request body, so a retry cannot be " +
			"told from another request; put this middleware before it, or restore the body")
		return nil, misconfigured
	}

	req := &request{original: r, body: body}
	forUser := req.copy(r.Context()) // the function may read the body, as FormValue does
	defer req.removeUploads(forUser)
	user := h.user(forUser)
	if user == "" {
		return nil, noUser
	}
	req.firstName = nameOf(user, key)
	req.name = req.firstName
	req.fingerprint = fingerprintOf(key, r, body)
	req.multipart = multipartFingerprintOf(key, r, body)
	return req, nil
}

// parseKey returns the key in a header value: a string of a structured field (RFC 8941), or a bare key.
func parseKey(value string) (key string, ok bool) {
	value = strings.Trim(value, " \t")
	if strings.ContainsFunc(value, func(c rune) bool { return c < ' ' || c > '~' }) {
		return "", false
	}
	if strings.HasPrefix(value, `"`) {
		key, ok = unquote(value)
	} else {
		key, ok = value, !strings.Contains(value, " ") // a proxy joins two headers with a comma and a space
	}
	return key, ok && key != "" && len(key) <= maxKey
}

// unquote returns the content of the quoted string with which value begins. Parameters may follow, and are ignored.
func unquote(value string) (content string, ok bool) {
	var b strings.Builder
	for i := 1; i < len(value); i++ {
		switch value[i] {
		case '"':
			rest := value[i+1:]
			return b.String(), rest == "" || rest[0] == ';' && !strings.Contains(rest, ",")
		case '\\':
			i++
			if i == len(value) || value[i] != '"' && value[i] != '\\' {
				return "", false
			}
		}
		b.WriteByte(value[i])
	}
	return "", false
}

func readBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, *problem) {
	if r.ContentLength > limit {
		return nil, bodyTooLarge(limit)
	}
	if r.Body == nil {
		return nil, nil
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, bodyTooLarge(tooLarge.Limit)
	}
	if err != nil {
		return nil, bodyUnreadable
	}
	return body, nil
}

// wasConsumed reports whether r, whose body is empty now, had content that the fingerprint would miss.
func wasConsumed(r *http.Request) bool {
	if r.MultipartForm != nil && len(r.MultipartForm.File) > 0 {
		return true
	}
	return r.ContentLength > 0 && len(r.PostForm) == 0
}

// nameOf returns the name of the Once for a user's key. A key has no newline, so no two pairs have the same input. The
// name is a stored format: replicas of different releases must agree on it.
func nameOf(user, key string) string {
	sum := sha256.Sum256([]byte(key + "\n" + user))
	return "idempotency:" + hex.EncodeToString(sum[:24])
}

// copy returns the request with ctx and an unread body.
func (req *request) copy(ctx context.Context) *http.Request {
	r := req.original.WithContext(ctx)
	if len(req.body) == 0 {
		r.Body = http.NoBody
	} else {
		r.Body = io.NopCloser(bytes.NewReader(req.body))
	}
	return r
}

// removeUploads deletes the temporary files of r, a copy of the request. The server does that only for the original.
func (req *request) removeUploads(r *http.Request) {
	if r.MultipartForm != nil && r.MultipartForm != req.original.MultipartForm {
		r.MultipartForm.RemoveAll()
	}
}
