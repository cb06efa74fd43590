package textfile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

const pemBegin = "-----BEGIN "

var pemEnd = regexp.MustCompile(`-----END [^-\r\n]*-----[ \t]*`)

// CertPool returns the certificates of a text in PEM form.
func CertPool(text []byte) (*x509.CertPool, error) {
	text, err := normalizePEM(text)
	if err != nil {
		return nil, fmt.Errorf("no certificate in PEM form: it %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, errors.New("no certificate in PEM form: it has a key, another kind of block or a damaged certificate")
	}
	return pool, nil
}

// KeyPair parses a certificate chain and its private key, both in PEM form.
func KeyPair(cert, key []byte) (tls.Certificate, error) {
	cert, err := normalizePEM(cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("the certificate %w", err)
	}
	key, err = normalizePEM(key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("the key %w", err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil && (bytes.Contains(key, []byte(pemBegin+"ENCRYPTED")) || bytes.Contains(key, []byte("4,ENCRYPTED"))) {
		return tls.Certificate{}, errors.New("the key has a passphrase: remove it with 'openssl pkey'")
	}
	return pair, err
}

// normalizePEM returns text in a form in which package pem finds its blocks. Its error is a sentence without a subject.
func normalizePEM(text []byte) ([]byte, error) {
	text = Decode(text)
	lines := Lines(pemEnd.ReplaceAll(text, []byte("$0\n"))) // cat joins the next file to a last line without a newline.
	if joined := []byte(strings.Join(lines, "\n")); hasBlock(joined) {
		return joined, nil // An indented block beside it may have been disabled on purpose.
	}
	for i, line := range lines {
		lines[i] = strings.TrimFunc(line, IsBlank)
	}
	joined := []byte(Unquote(strings.Join(lines, "\n")))
	switch {
	case hasBlock(joined):
		return joined, nil
	case len(joined) == 0:
		return nil, errors.New("is empty")
	case bytes.Contains(text, []byte(pemBegin)):
		return nil, errors.New("is incomplete, or has lost its line breaks")
	case bytes.HasPrefix(text, []byte{0x30, 0x81}), bytes.HasPrefix(text, []byte{0x30, 0x82}): // an ASN.1 sequence
		return nil, errors.New("is binary (DER or PKCS #12): convert it to PEM with openssl")
	case bytes.HasPrefix(joined, []byte("LS0tLS1CRUdJTi")): // pemBegin
		return nil, errors.New("is in base64: decode it with 'base64 -d'")
	}
	return nil, errors.New("has no line that begins with -----BEGIN: save it as PEM, in UTF-8")
}

func hasBlock(text []byte) bool {
	block, _ := pem.Decode(text)
	return block != nil
}
