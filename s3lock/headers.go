package s3lock

import (
	"crypto/fips140"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"strings"
	"unicode"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
)

// This file has the headers that only some servers and buckets want.

// ifMatch returns the If-Match header for an ETag.
func (s *store) ifMatch(etag string) *string {
	if s.unquotedETags.Load() {
		etag = unquote(etag)
	}
	return &etag
}

// unquote returns an ETag in the form that Ceph matches.
func unquote(etag string) string { return strings.Trim(etag, `"`) }

func checkEncryption(o Options) error {
	usesKMS := o.Encryption == "aws:kms" || o.Encryption == "aws:kms:dsse"
	switch {
	case !usesKMS && o.Encryption != "" && o.Encryption != "AES256":
		return invalid("the encryption (sse) must be AES256, aws:kms or aws:kms:dsse")
	case !usesKMS && o.KMSKeyID != "":
		return invalid("a KMS key needs the encryption (sse) aws:kms or aws:kms:dsse")
	case strings.ContainsFunc(o.KMSKeyID, func(r rune) bool { return r <= ' ' || r >= unicode.MaxASCII }):
		return invalid("the KMS key must be an ID, an ARN or an alias, without spaces")
	}
	return nil
}

// addRequiredHeaders adds what the bucket requires of a write of data.
func (s *store) addRequiredHeaders(in *s3.PutObjectInput, data []byte) {
	in.ServerSideEncryption = types.ServerSideEncryption(s.encryption)
	if s.kmsKeyID != "" {
		in.SSEKMSKeyId = &s.kmsKeyID
	}
	if s.needsMD5.Load() {
		fips140.WithoutEnforcement(func() { // The checksum protects against damage, not against attacks.
			sum := md5.Sum(data)
			in.ContentMD5 = new(base64.StdEncoding.EncodeToString(sum[:]))
		})
	}
}

// asksForMD5 reports whether a write was rejected for the lack of a checksum, as under an Object Lock retention. It is
// not sent from the start, because directory buckets do not support it.
func asksForMD5(err error) bool {
	api, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return false
	}
	code := api.ErrorCode()
	return code == "MissingContentMD5" || code == "InvalidRequest" && strings.Contains(api.ErrorMessage(), "Content-MD5")
}
