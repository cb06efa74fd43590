package console

import (
	"io"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/width"
)

// Table writes rows with aligned columns. Unlike text/tabwriter it counts terminal cells, so wide characters align.
func Table(w io.Writer, rows [][]string) error {
	var widths []int
	for _, row := range rows {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], Width(clean(cell))+1)
		}
	}
	for _, row := range rows {
		if err := Row(w, widths, row); err != nil {
			return err
		}
	}
	return nil
}

// Row writes one line, with each cell padded to its width and followed by a space.
func Row(w io.Writer, widths []int, cells []string) error {
	var b strings.Builder
	for i, cell := range cells {
		b.WriteString(Pad(clean(cell), widths[i]) + " ")
	}
	_, err := io.WriteString(w, strings.TrimRight(b.String(), " ")+"\n")
	return err
}

// clean returns a cell as Output will print it, so that its width is right.
func clean(cell string) string { return Escape((*Redactor)(nil).Redact(cell)) }

// Pad appends spaces to s until it is n cells wide.
func Pad(s string, n int) string { return s + strings.Repeat(" ", max(0, n-Width(s))) }

// Fit returns s as one printable line of at most n cells. If it is too wide, an ellipsis replaces its middle.
func Fit(s string, n int) string {
	s = clean(s)
	if Width(s) <= n {
		return s
	}
	all := []rune(s)
	head, tail, left := 0, len(all), n-1
	for ; runeWidth(all[head]) <= left-(n-1)/2; head++ {
		left -= runeWidth(all[head])
	}
	for ; runeWidth(all[tail-1]) <= left; tail-- {
		left -= runeWidth(all[tail-1])
	}
	return string(all[:head]) + "…" + string(all[tail:])
}

// Width returns how many cells of a terminal s occupies.
func Width(s string) (n int) {
	for _, r := range s {
		n += runeWidth(r)
	}
	return n
}

func runeWidth(r rune) int {
	switch k := width.LookupRune(r).Kind(); {
	case unicode.In(r, unicode.Mn, unicode.Me):
		return 0
	case k == width.EastAsianWide || k == width.EastAsianFullwidth:
		return 2
	}
	return 1
}

// Field quotes s if it would not be one field of a table.
func Field(s string) string {
	if q := strconv.Quote(s); q != `"`+s+`"` || strings.ContainsRune(s, ' ') {
		return q
	}
	return s
}
