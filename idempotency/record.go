package idempotency

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/internal/client/resultjson"
)

// record is the result of a key's Once. Its JSON is a stored format.
type record struct {
	Fingerprint string  `json:"fingerprint"`
	Multipart   string  `json:"multipart,omitempty"` // the second fingerprint of a multipart request
	SilentRun   string  `json:"silentRun,omitempty"` // a random ID, if the handler wrote no status; see late.go
	Status      int     `json:"status"`
	TooLarge    bool    `json:"tooLarge,omitempty"` // the fields below were not stored
	Header      changes `json:"header,omitempty"`
	Body        []byte  `json:"body,omitempty"`
	Trailer     changes `json:"trailer,omitempty"`
}

func (r record) isValid() bool { return r.Fingerprint != "" && r.Status >= 200 && r.Status <= 999 }

// withoutResponse returns what is stored of r if its response is too large.
func (r record) withoutResponse() record {
	return record{Fingerprint: r.Fingerprint, Multipart: r.Multipart, SilentRun: r.SilentRun,
		Status: r.Status, TooLarge: true}
}

// Short implements resultjson.Shortener, so that the fingerprint is stored even if the backend cannot store r.
func (r record) Short() resultjson.Short {
	text, _ := json.Marshal(r.withoutResponse()) // cannot fail
	return text
}

// size is at least three quarters of the length of r's headers, body and trailers in JSON.
func (r record) size() int { return r.Header.size() + len(r.Body) + r.Trailer.size() }

// replay writes the stored response to w.
func (r record) replay(w http.ResponseWriter) {
	markReplay(w)
	if r.TooLarge {
		notStored(r.Status).send(w)
		return
	}
	r.Header.applyTo(w.Header())
	w.WriteHeader(r.Status)
	if len(r.Body) > 0 {
		w.Write(r.Body)
	}
	sendTrailer(w, r.Trailer)
}

// sendTrailer sets the trailers of a response whose body has been written.
func sendTrailer(w http.ResponseWriter, trailer changes) {
	if len(trailer) > 0 {
		http.NewResponseController(w).Flush() // otherwise a short body gets a Content-Length, which rules out trailers
		trailer.applyTo(w.Header())
	}
}

// changes are what a handler did to a header. A nil entry is a field that it deleted. The values are bytes, because a
// JSON string cannot hold invalid UTF-8.
type changes map[string][][]byte

// changesBetween returns what turns before into after.
func changesBetween(before, after http.Header) changes {
	c := changes{}
	for name := range before {
		if _, kept := after[name]; !kept {
			c[name] = nil
		}
	}
	for name, values := range after {
		old, existed := before[name]
		if existed && slices.Equal(old, values) {
			continue
		}
		c[name] = make([][]byte, len(values))
		for i, v := range values {
			c[name][i] = []byte(v)
		}
	}
	return c
}

func (c changes) applyTo(h http.Header) {
	for name, values := range c {
		if values == nil {
			delete(h, name)
			continue
		}
		h[name] = make([]string, len(values))
		for i, v := range values {
			h[name][i] = string(v)
		}
	}
}

// withoutCookies returns a copy of c without Set-Cookie. It is nil if nothing is left.
func (c changes) withoutCookies() changes {
	var kept changes
	for name, values := range c {
		if strings.EqualFold(strings.TrimPrefix(name, http.TrailerPrefix), "Set-Cookie") {
			continue
		}
		if kept == nil {
			kept = changes{}
		}
		kept[name] = values
	}
	return kept
}

func (c changes) size() int {
	const punctuation = 6 // quotes, separators and the padding of base64
	n := 0
	for name, values := range c {
		n += len(name) + punctuation
		for _, v := range values {
			n += len(v) + punctuation
		}
	}
	return n
}
