package run

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// ticket is what pawl acquire prints and pawl release reads. Its text is one word that needs no quotes in a shell, YAML
// or an env file: ticketPrefix, the JSON in base64, a dot and a checksum. Different versions exchange it.
type ticket struct {
	Name    string          `json:"name"`    // for messages
	Kind    string          `json:"kind"`    // of the backend
	Backend string          `json:"backend"` // see backendDigest
	Hold    json.RawMessage `json:"hold"`    // from Lease.Detach
}

const ticketPrefix = "pawl1."

// backendDigest tells the spellings of backends apart, without showing their addresses.
func backendDigest(t cmdkit.Target) string {
	sum := sha256.Sum256([]byte(backend.Identity(t.URL, t.Prefix)))
	return hex.EncodeToString(sum[:4])
}

func (k ticket) encode() string {
	data, _ := json.Marshal(k) // Hold is valid JSON.
	return ticketPrefix + base64.RawURLEncoding.EncodeToString(data) + "." + ticketChecksum(data)
}

// ticketChecksum keeps a damaged ticket from looking like that of a hold that has ended.
func ticketChecksum(data []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(data)) }

// parseTicket ignores quotes around text, and whitespace and byte-order marks anywhere. Its errors do not repeat text.
func parseTicket(text string) (ticket, error) {
	text = strings.Join(strings.FieldsFunc(textfile.Unquote(text), textfile.IsBlank), "")
	rest, hasPrefix := strings.CutPrefix(text, ticketPrefix)
	switch n := strings.Count(text, ticketPrefix); {
	case text == "":
		return ticket{}, errors.New("is empty (has pawl acquire failed, or is a variable unset?)")
	case n == 0:
		return ticket{}, errors.New("is not a ticket from pawl acquire. To force-release a lock by its name, use pawl unlock")
	case n > 1:
		return ticket{}, fmt.Errorf("has %d tickets: release one at a time", n)
	case !hasPrefix:
		return ticket{}, errors.New("has other text before the ticket: keep only the standard output of pawl acquire")
	}
	body, checksum, _ := strings.Cut(rest, ".")
	data, err := base64.RawURLEncoding.DecodeString(body)
	var k ticket
	if err == nil {
		err = json.Unmarshal(data, &k)
	}
	if err != nil || checksum != ticketChecksum(data) {
		return ticket{}, errors.New("is damaged: the ticket is incomplete or altered, or other text follows it")
	}
	return k, nil
}
