package idempotency

import (
	"fmt"
	"net/http"
	"net/url"
)

// This file handles 307 and 308, after which a client sends its request and its key to another URL. Each request of
// such a chain gets a record of its own, and a request reads them in order until it finds its own or a free name. The
// first response that is not a redirect ends the chain, so a key has at most one.
//
// The redirects must be recorded: a retry begins at the first URL, and would not match the record of the last.

const maxRedirects = 10

// repeatsRequest reports whether a client responds to status by sending its request to another URL.
func repeatsRequest(status int) bool {
	return status == http.StatusTemporaryRedirect || status == http.StatusPermanentRedirect
}

// mayFollow reports whether stored is the redirect of an earlier request, so that req belongs further down the chain.
func (req *request) mayFollow(stored record) bool {
	return stored.isValid() && repeatsRequest(stored.Status) && !stored.isFor(req) && req.redirects < maxRedirects
}

// follow moves req to the next name of the chain. These names are a stored format.
func (req *request) follow() {
	req.redirects++
	req.name = fmt.Sprintf("%s:%d", req.firstName, req.redirects)
}

// redirectsToItself reports whether out redirects req to the same path and query, as from HTTP to HTTPS. The next
// request has the same fingerprint, so a record would redirect it for ever.
func (req *request) redirectsToItself(out *recorder) bool {
	if !repeatsRequest(out.status) {
		return false
	}
	location, err := url.Parse(out.written.Get("Location"))
	return err == nil && location.RequestURI() == targetOf(req.original)
}
