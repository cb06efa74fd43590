package textfile

// This file follows certificate files that are renewed while the process runs. The functions that it returns read the
// files at each call, and are safe for concurrent use.

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
)

// FollowCertPool returns a function that returns the certificates in the file at path, or the last good ones while it
// is missing or half written. text is what the caller has read from it. The error is that of [CertPool].
func FollowCertPool(path string, text []byte) (func() *x509.CertPool, error) {
	first, err := CertPool(text)
	if err != nil {
		return nil, err
	}
	read := rereader(path, text)
	return lastGood(first, func() (*x509.CertPool, error) { return CertPool(read()) }), nil
}

// FollowKeyPair returns a function that returns the [KeyPair] in two files, or the last good one while they are missing,
// half written or do not match.
func FollowKeyPair(certPath, keyPath string) (func() *tls.Certificate, error) {
	cert, err := Read(certPath)
	if err != nil {
		return nil, fmt.Errorf("the certificate: %w", err)
	}
	key, err := Read(keyPath)
	if err != nil {
		return nil, fmt.Errorf("the key: %w", err)
	}
	first, err := KeyPair(cert, key)
	if err != nil {
		return nil, err
	}
	readCert, readKey := rereader(certPath, cert), rereader(keyPath, key)
	return lastGood(&first, func() (*tls.Certificate, error) {
		pair, err := KeyPair(readCert(), readKey())
		return &pair, err
	}), nil
}

func lastGood[T any](first *T, load func() (*T, error)) func() *T {
	var last atomic.Pointer[T]
	last.Store(first)
	return func() *T {
		next, err := load()
		if err != nil {
			return last.Load()
		}
		last.Store(next)
		return next
	}
}

// rereader returns a function that reads a PEM file again, and returns nil if it is unreadable or truncated. For a
// pipe, which can be read only once, it returns first.
func rereader(path string, first []byte) func() []byte {
	path = Locate(path)
	if !IsRegular(path) {
		return func() []byte { return first }
	}
	if dir, err := os.Getwd(); err == nil && !filepath.IsAbs(path) { // The process may change its directory.
		path = dir + string(filepath.Separator) + path // filepath.Join would resolve ".." without regard to links.
	}
	return func() []byte {
		text, err := Read(path)
		if err != nil || IsTruncatedPEM(text) {
			return nil
		}
		return text
	}
}

// IsRegular reports whether path leads to a regular file, which unlike a pipe can be read again.
func IsRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// IsTruncatedPEM reports whether text ends inside a block. The parsers would accept the blocks before it.
func IsTruncatedPEM(text []byte) bool {
	last := bytes.LastIndex(text, []byte(pemBegin))
	return last >= 0 && bytes.Count(text[last:], []byte("-----")) < 4 // two in the first line, two in the last
}
