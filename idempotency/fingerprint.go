package idempotency

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// This file tells a retry from another request with the same key. Both fingerprints are stored formats.

// fingerprintOf returns a hash of what a retry must repeat. That excludes the host, since a retry may go to another
// replica's address. The key is a salt against guessing a body from its hash.
func fingerprintOf(key string, r *http.Request, body []byte) string {
	form := ""
	if len(body) == 0 {
		form = r.PostForm.Encode() // outer middleware may have parsed the body
	}
	hash := sha256.New()
	for _, field := range []string{key, r.Method, targetOf(r), form} {
		fmt.Fprintf(hash, "%d:%s", len(field), field)
	}
	hash.Write(body)
	return hex.EncodeToString(hash.Sum(nil))
}

// targetOf returns the path and the query that the client sent.
func targetOf(r *http.Request) string {
	if strings.HasPrefix(r.RequestURI, "/") {
		return r.RequestURI // unlike r.URL, it is not changed by http.StripPrefix
	}
	return r.URL.RequestURI()
}

// multipartFingerprintOf is fingerprintOf without what changes when a client encodes its form again: the boundary, and
// the order of fields with different names, which may come from a map. It returns "" unless body is valid multipart.
func multipartFingerprintOf(key string, r *http.Request, body []byte) string {
	mediaType, params, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || !strings.HasPrefix(mediaType, "multipart/") {
		return ""
	}
	fields, err := hashParts(multipart.NewReader(bytes.NewReader(body), params["boundary"]))
	if err != nil || len(fields) == 0 {
		return ""
	}
	var hashes []byte
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		hashes = append(hashes, fields[name]...)
	}
	return fingerprintOf(key, r, hashes)
}

// hashParts returns, for each field name, the concatenated hashes of its parts with their headers.
func hashParts(parts *multipart.Reader) (map[string][]byte, error) {
	fields := map[string][]byte{}
	buffer := make([]byte, 4<<10)
	for {
		part, err := parts.NextRawPart()
		if err == io.EOF { // a wrapped EOF is a truncated body
			return fields, nil
		}
		if err != nil {
			return nil, err
		}
		hash := sha256.New()
		fmt.Fprintln(hash, url.Values(part.Header).Encode())
		if _, err := io.CopyBuffer(hash, part, buffer); err != nil {
			return nil, err
		}
		name := part.FormName()
		fields[name] = hash.Sum(fields[name])
	}
}

// isFor reports whether r is the record of req, and not of another request with its key.
func (r record) isFor(req *request) bool {
	return r.Fingerprint == req.fingerprint || r.Multipart != "" && r.Multipart == req.multipart
}
