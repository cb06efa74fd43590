package kubeconfig

// This file turns a parsed kubeconfig into text again, without changing a value.

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// encode returns the text of documents. The YAML encoder alters some values, such as a folded one with an indented line.
// So encode parses its result, and if that differs, it tries again in a style that is less readable.
func encode(documents []*yaml.Node, asJSON bool) (text []byte, ok bool) {
	format := encodeYAML
	if asJSON {
		format = encodeJSON
	}
	for _, restyle := range []func(*yaml.Node){unfold, useExactStyle} {
		for _, document := range documents {
			restyle(document)
		}
		text, err := format(documents)
		if err == nil && slices.EqualFunc(documents, parseDocuments(text), sameValue) {
			return text, true
		}
	}
	return nil, false
}

// unfold gives the folded values in n the literal style.
func unfold(n *yaml.Node) {
	if n.Style&yaml.FoldedStyle != 0 {
		n.Style = n.Style&yaml.TaggedStyle | yaml.LiteralStyle
	}
	for _, child := range n.Content {
		unfold(child)
	}
}

// useExactStyle quotes the values in n that have line breaks. It also removes braces and brackets, in which the encoder
// turns empty values and timestamps into strings.
func useExactStyle(n *yaml.Node) {
	n.Style &^= yaml.FlowStyle
	if strings.Contains(n.Value, "\n") {
		n.Style = n.Style&yaml.TaggedStyle | yaml.DoubleQuotedStyle
	}
	for _, child := range n.Content {
		useExactStyle(child)
	}
}

func sameValue(a, b *yaml.Node) bool {
	return a.Kind == b.Kind && a.ShortTag() == b.ShortTag() && a.Value == b.Value &&
		slices.EqualFunc(a.Content, b.Content, sameValue)
}

func encodeYAML(documents []*yaml.Node) (text []byte, err error) {
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	for _, document := range documents {
		err = errors.Join(err, encoder.Encode(document))
	}
	err = errors.Join(err, encoder.Close())
	return out.Bytes(), err
}

// encodeJSON is for a file that was JSON. The YAML encoder would use escapes that JSON lacks.
func encodeJSON(documents []*yaml.Node) ([]byte, error) {
	var out bytes.Buffer
	err := json.Indent(&out, []byte(jsonOf(documents[0].Content[0])+"\n"), "", "  ")
	return out.Bytes(), err
}

func jsonOf(n *yaml.Node) string {
	var parts []string
	switch {
	case n.Kind == yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			parts = append(parts, jsonOf(pair[0])+":"+jsonOf(pair[1]))
		}
		return "{" + strings.Join(parts, ",") + "}"
	case n.Kind == yaml.SequenceNode:
		for _, element := range n.Content {
			parts = append(parts, jsonOf(element))
		}
		return "[" + strings.Join(parts, ",") + "]"
	case n.Style == yaml.DoubleQuotedStyle:
		return quote(n.Value)
	}
	return n.Value
}

// quote returns a string literal that means the same in JSON and in YAML, which allows fewer characters unescaped.
func quote(s string) string {
	var out []byte
	for _, r := range s {
		switch {
		case r == '"', r == '\\':
			out = append(out, '\\', byte(r))
		case r == '\n':
			out = append(out, `\n`...)
		case r <= 0xffff && !unicode.IsPrint(r):
			out = fmt.Appendf(out, `\u%04x`, r)
		default:
			out = append(out, string(r)...)
		}
	}
	return `"` + string(out) + `"`
}
