package sqllock

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pawl-lock/pawl/driver"
)

// This file encodes the arguments of MySQL's statements. They are written into the text, which saves a round trip. The
// exception is a statement with a result on the caller's pool, where a tracer may record the text.

// asParameters is a last argument that makes all others parameters. With some of them in the text, each statement would
// be a new one for a proxy that caches prepared statements.
type asParameters struct{}

// maxDerivedParameter limits a row whose parameters go through a derived table. MySQL gives such a column the length of a
// VARCHAR, and INSERT IGNORE would cut a longer value without an error.
const maxDerivedParameter = 4 << 10

// needsParameters reports whether a statement for these writes must keep its arguments out of its text.
func (c *conn) needsParameters(writes []*write) bool {
	return !c.driver.hasOwnPool() && slices.ContainsFunc(writes, (*write).carriesResult)
}

// carriesResult reports whether the statement of w would contain the result of a Once, as its new state or as its base.
func (w *write) carriesResult() bool {
	hasResult := func(state string) bool {
		return strings.Contains(state, `"id":"kept/`) && strings.Contains(state, `"value":`)
	}
	return hasResult(w.state) || hasResult(w.base.prefix)
}

// bind fills in the arguments, and writes the tag of the connection's slot before the text.
func (m mysql) bind(c *conn, text string, args []any) (string, []any, error) {
	var b binding
	if len(args) > 0 {
		_, b.usesParameters = args[len(args)-1].(asParameters)
	}
	out := slices.Insert(expandArguments(text, args, b.appendValue), 0, []byte(c.slot.Tag)...)

	if size := len(out) + b.size; size >= m.maxPacket-1 { // The server would close the connection, with an unknown outcome.
		return "", nil, fmt.Errorf("the statement has %d bytes, and max_allowed_packet is %d: "+
			"store a smaller value: %w", size, m.maxPacket, driver.ErrInvalid)
	}
	return string(out), b.parameters, nil
}

// binding writes the values of one statement. The zero value writes literals.
//
// Bytes are hexadecimal digits in both forms, which no character set changes. So both have the same limit, and every client
// can rewrite a row that another has stored.
type binding struct {
	usesParameters bool
	parameters     []any
	size           int // at least the bytes of the parameters, also if the driver writes them into the text
}

func appendLiteral(out []byte, value any) []byte { return new(binding).appendValue(out, value) }

func (b *binding) appendValue(out []byte, value any) []byte {
	switch v := value.(type) {
	case int64:
		return b.appendNumber(out, v)
	case string:
		return b.appendBytes(out, []byte(v))
	case []byte:
		return b.appendBytes(out, v)
	case []int64:
		return appendList(out, v, b.appendNumber)
	case []string:
		return appendList(out, v, func(out []byte, s string) []byte { return b.appendBytes(out, []byte(s)) })
	case [][]byte:
		return appendList(out, v, b.appendBytes)
	case []*write:
		return b.appendRows(out, v)
	case positions:
		return v.appendTable(out)
	}
	panic(fmt.Sprintf("sqllock: no SQL literal for %T", value)) // The types of all arguments are fixed in this package.
}

// parameterOverhead is more than the digits of a number, and than the header or the quotes of a text.
const parameterOverhead = 24

func (b *binding) appendNumber(out []byte, n int64) []byte {
	if !b.usesParameters {
		return appendInt(out, n)
	}
	b.parameters = append(b.parameters, n)
	b.size += parameterOverhead
	return append(out, "CAST(? AS SIGNED)"...) // In a derived table, a bare parameter would be a text.
}

func (b *binding) appendBytes(out, value []byte) []byte {
	if !b.usesParameters || len(value) == 0 { // An empty parameter is NULL in one mode of MariaDB.
		return append(hex.AppendEncode(append(out, "X'"...), value), '\'')
	}
	b.parameters = append(b.parameters, hex.EncodeToString(value))
	b.size += hex.EncodedLen(len(value)) + parameterOverhead
	return append(out, "UNHEX(?)"...)
}

func appendInt(out []byte, n int64) []byte { return strconv.AppendInt(out, n, 10) }

func appendList[T any](out []byte, list []T, appendItem func([]byte, T) []byte) []byte {
	for i, v := range list {
		if i > 0 {
			out = append(out, ", "...)
		}
		out = appendItem(out, v)
	}
	return out
}

// appendRows writes a derived table. MySQL and MariaDB have no VALUES syntax for one in common.
func (b *binding) appendRows(out []byte, writes []*write) []byte {
	columns := []string{"k", "name", "was", "rev", "kind", "lim", "last", "until", "changed", "state"}
	for i, r := range writes {
		name := ""
		if r.previous == 0 {
			name = r.Name
		}

		separator := " UNION ALL SELECT "
		if i == 0 {
			separator = "SELECT "
		}
		for j, v := range []any{r.key(), name, r.previous, r.rev, int64(r.Kind), int64(r.Limit), r.Last, r.End(),
			r.changedAt, r.state} {
			out = b.appendValue(append(out, separator...), v)
			separator = ", "
			if i == 0 {
				out = append(append(out, " AS "...), columns[j]...)
			}
		}

		if i == 0 { // The derived table is evaluated first, and so resets the mask.
			out = append(out, ", LAST_INSERT_ID(0) + 1 AS mask"...)
		} else {
			out = appendInt(append(out, ", "...), int64(1)<<i)
		}
	}
	return out
}

// positions is a derived table whose column i has the numbers from 1 to this one.
type positions int64

func (n positions) appendTable(out []byte) []byte {
	out = append(out, "SELECT 1 AS i"...)
	for i := int64(2); i <= int64(n); i++ {
		out = appendInt(append(out, " UNION ALL SELECT "...), i)
	}
	return out
}
