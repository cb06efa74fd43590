package records

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/pawl-lock/pawl/internal/lazyregexp"
)

const (
	maxPlainKey = 200
	maxSlug     = 40
)

var (
	dnsName   = lazyregexp.New(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`)
	hashedKey = lazyregexp.New(`--[0-9a-f]{32}$`)
)

// Key returns the key of a name's record, a lowercase DNS name of at most 200 bytes. A name of that form is its own
// key. Any other becomes "slug--hash". This mapping is part of the stored format.
func Key(name string) string {
	if len(name) <= maxPlainKey && dnsName().MatchString(name) && !hashedKey().MatchString(name) {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return slug(name) + "--" + hex.EncodeToString(sum[:16])
}

// slug returns the readable start of a hashed key. It maps byte by byte, so the slug of a prefix is a prefix of the
// slug.
func slug(name string) string {
	b := []byte(name[:min(len(name), maxSlug)])
	for i, c := range b {
		switch {
		case 'A' <= c && c <= 'Z':
			b[i] += 'a' - 'A'
		case 'a' <= c && c <= 'z' || '0' <= c && c <= '9':
		case i == 0:
			b[i] = 'x'
		default:
			b[i] = '-'
		}
	}
	return string(b)
}

// keyPrefix returns a prefix of the keys of all names that begin with prefix. It ends before the first dot, which a
// plain key keeps and a slug replaces.
func keyPrefix(prefix string) string {
	s := slug(prefix)
	for i := range len(s) {
		if prefix[i] == '.' {
			return s[:i]
		}
	}
	return s
}
