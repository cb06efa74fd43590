package sqllock

import "encoding/hex"

// arrayOf returns the text form of a PostgreSQL array, which every Go driver can pass as a string. size estimates the
// bytes of an element.
func arrayOf[T any](list []T, size int, appendElement func([]byte, T) []byte) string {
	out := append(make([]byte, 0, 2+len(list)*(size+1)), '{')
	for i, element := range list {
		if i > 0 {
			out = append(out, ',')
		}
		out = appendElement(out, element)
	}
	return string(append(out, '}'))
}

func intArray(list []int64) string { return arrayOf(list, 20, appendInt) }

func bytesArray(list [][]byte) string {
	return arrayOf(list, 64, func(out, b []byte) []byte {
		return append(hex.AppendEncode(append(out, `"\\x`...), b), '"')
	})
}

func textArray(list []string) string {
	return arrayOf(list, 96, func(out []byte, text string) []byte {
		out = append(out, '"')
		for i := range len(text) {
			if text[i] == '"' || text[i] == '\\' {
				out = append(out, '\\')
			}
			out = append(out, text[i])
		}
		return append(out, '"')
	})
}
