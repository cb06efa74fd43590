package textfile

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestReadDecodes(t *testing.T) {
	for content, want := range map[string]string{
		"\ufeffpä \r\n": "pä \r\n",
		"\xff\xfep\x00\xe4\x00\x3d\xd8\x11\xdd\n\x00": "pä🔑\n",
		"\xfe\xff\x00p\x00\xe4":                       "pä",
		"\xff\xfe\xc6\x5b\x01\x78":                    "密码",    // UTF-16 without a zero byte
		"p\xe4":                                       "p\xe4", // Latin-1
		"\ufeffp\xe4":                                 "p\xe4",
		"":                                            "",
	} {
		path := write(t, content)
		if got, err := Read(path); err != nil || string(got) != want {
			t.Errorf("%q is read as %q, %v, want %q", content, got, err, want)
		}
		if got := HasByteOrderMark(path); got != (content != want) {
			t.Errorf("HasByteOrderMark of %q is %v", content, got)
		}
	}
}

func TestReadPrefersTheExactPath(t *testing.T) {
	path := write(t, "plain")
	for _, typed := range []string{path + "\r", `"` + path + "\"\r", " '" + path + "' ", path + " "} {
		if got, err := Read(typed); string(got) != "plain" {
			t.Errorf("%q is read as %q, %v", typed, got, err)
		}
	}
	if err := os.WriteFile(path+" ", []byte("exact"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(path + " "); string(got) != "exact" {
		t.Errorf("a name that ends in a space is read as %q, %v", got, err)
	}
}

func TestErrorsShowPathsButNoSecrets(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "secrets", "password")
	if _, err := ReadPassword(missing + "\r"); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), missing) {
		t.Errorf("a missing file: %v", err)
	}
	for path, want := range map[string]string{
		"hunter2": "not shown", "/hunter2": "not shown", "ab/hunter2": "not shown", "./hunter2": "not shown",
		"../hunter2": "not shown", "~/hunter2": "full path", `""`: "empty", "key:\n  hunter2": "not its content",
		"-----BEGIN PRIVATE KEY----- hunter2": "not its content",
	} {
		_, err := ReadPassword(path)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v, want %q and no secret", path, err, want)
		}
	}
}

// newPair returns a self-signed certificate and its key, in PEM form.
func newPair(t *testing.T) (cert, key string) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certDER, certErr := x509.CreateCertificate(nil, template, template, public, private)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(certErr, keyErr); err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

func TestPEMAsPeopleSaveIt(t *testing.T) {
	cert, key := newPair(t)
	for name, save := range map[string]func(string) string{
		"mark":     func(s string) string { return "\ufeff" + s },
		"CRLF":     func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"CR":       func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"UTF-16":   func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" },
		"indented": func(s string) string { return "  " + strings.ReplaceAll(s, "\n", " \n  ") },
		"quoted":   func(s string) string { return `"` + strings.TrimSpace(s) + "\"\n" },
	} {
		if _, err := FollowKeyPair(write(t, save(cert)), write(t, save(key))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := CertPool([]byte(save(cert))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestConcatenatedCertificates(t *testing.T) {
	first, _ := newPair(t)
	second, _ := newPair(t)
	for text, trusted := range map[string]string{
		"\ufeff" + first + "\ufeff" + second: first + second,
		first + " " + second:                 first,
	} {
		want := x509.NewCertPool()
		want.AppendCertsFromPEM([]byte(trusted))
		if got, err := CertPool([]byte(text)); err != nil || !got.Equal(want) {
			t.Errorf("other certificates are trusted than expected (%v) in %q", err, text)
		}
	}
}

func TestCertificatesJoinedWithoutANewline(t *testing.T) {
	leaf, key := newPair(t)
	intermediate, _ := newPair(t)
	root, _ := newPair(t)
	want := x509.NewCertPool()
	want.AppendCertsFromPEM([]byte(leaf + intermediate + root))

	for _, between := range []string{"", " ", "\ufeff", "subject=CN=next\n"} {
		text := []byte(strings.TrimSpace(leaf) + between + intermediate + strings.TrimSpace(root) + between + key)
		if pool, err := CertPool(text); err != nil || !pool.Equal(want) {
			t.Errorf("with %q between the files, not all certificates are trusted (%v)", between, err)
		}
		if pair, err := KeyPair(text, text); err != nil || len(pair.Certificate) != 3 {
			t.Errorf("with %q between the files, the chain has %d certificates (%v)", between, len(pair.Certificate), err)
		}
	}
}

func TestPEMErrorsNameTheCause(t *testing.T) {
	cert, key := newPair(t)
	secret := strings.Split(key, "\n")[1]
	for text, want := range map[string]string{
		"\n":                                "is empty",
		strings.ReplaceAll(key, "\n", `\n`): "line breaks",
		"\x30\x82\x01":                      "is binary",
		secret:                              "has no line",
		base64.StdEncoding.EncodeToString([]byte(key)):          "base64 -d",
		strings.ReplaceAll(key, "PRIVATE", "ENCRYPTED PRIVATE"): "passphrase",
	} {
		if want == "passphrase" {
			text = strings.Replace(text, secret, "AAAA", 1)
		}
		_, err := KeyPair([]byte(cert), []byte(text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) {
			t.Errorf("%v, want %q and no secret", err, want)
		}
	}
}
