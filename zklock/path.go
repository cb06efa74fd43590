package zklock

import (
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

// escape turns a name into one path element. It is injective: '%' is always escaped, and so is whatever ZooKeeper or its
// clients refuse in a path: "/", NUL and other control characters, U+D800 to U+F8FF and U+FFF0 to U+FFFF, all beyond
// U+FFFF (a Java server sees two surrogates), bytes that are not UTF-8, and the names "." and "..". Ordinary names stay
// as they are.
func escape(name string) string {
	if name == "." || name == ".." {
		return strings.ReplaceAll(name, ".", "%2E")
	}
	if name == "zookeeper" { // below the root "/" that directory is the server's own
		return "%7Aookeeper"
	}
	var b strings.Builder
	for i := 0; i < len(name); {
		r, n := utf8.DecodeRuneInString(name[i:])
		if allowedInPath(r) {
			b.WriteString(name[i : i+n])
		} else {
			for _, c := range []byte(name[i : i+n]) {
				fmt.Fprintf(&b, "%%%02X", c)
			}
		}
		i += n
	}
	return b.String()
}

func allowedInPath(r rune) bool {
	return !unicode.IsControl(r) && r != '/' && r != '%' && (r < 0xd800 || (r > 0xf8ff && r < 0xfff0))
}

// unescape is the inverse of escape. It returns false for an element that escape never produces.
func unescape(element string) (string, bool) {
	name, _ := url.PathUnescape(element)
	return name, name != "" && escape(name) == element
}

// cleanRoot checks a root path and removes slashes at its end. The root "/" is "".
func cleanRoot(root string) (string, error) {
	root = strings.TrimRight(root, "/")
	if root == "" {
		return "", nil
	}
	if root[0] != '/' {
		return "", invalid("a root is an absolute path such as /locks, not %q", root)
	}
	for e := range strings.SplitSeq(root[1:], "/") {
		if e == "" || e == "." || e == ".." ||
			strings.ContainsFunc(e, func(r rune) bool { return !allowedInPath(r) && r != '%' }) {
			return "", invalid("the root %q has an element %q, which ZooKeeper refuses", root, e)
		}
	}
	if root == "/zookeeper" || strings.HasPrefix(root, "/zookeeper/") {
		return "", invalid("the root /zookeeper is the server's own")
	}
	return root, nil
}
