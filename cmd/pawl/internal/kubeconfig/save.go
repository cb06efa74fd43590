package kubeconfig

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// save writes the user's OIDC tokens to the kubeconfig, and keeps its other settings and its comments.
func (l *oidcLogin) save(t tokens) error {
	if !textfile.IsRegular(l.file) {
		return fmt.Errorf("%s is not a regular file", l.file)
	}
	unlock, err := lockFile(l.file)
	if err != nil {
		return err
	}
	defer unlock()
	text, err := textfile.Read(l.file)
	if err != nil {
		return err
	}
	documents := parseDocuments(text)
	if documents == nil {
		return fmt.Errorf("%s is malformed", l.file)
	}
	config := providerConfig(documents[0].Content[0], l.user)
	for _, key := range []string{"idp-issuer-url", "client-id"} {
		if valueOf(config, key).Value != l.config[key] {
			return fmt.Errorf("the %s of user %q in %s has changed", key, l.user, l.file)
		}
	}
	setString(documents[0], config, "id-token", t.ID)
	setString(documents[0], config, "refresh-token", t.Refresh)
	text, ok := encode(documents, json.Valid(text))
	if !ok {
		return fmt.Errorf("%s cannot be written without changing other values", l.file)
	}
	return overwrite(l.file, text)
}

// parseDocuments returns the YAML documents of a text, or nil if it is malformed. Only the first is the kubeconfig.
func parseDocuments(text []byte) []*yaml.Node {
	var documents []*yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		document := &yaml.Node{}
		err := decoder.Decode(document)
		if err == io.EOF {
			return documents
		}
		if err != nil || len(document.Content) == 0 { // The parser's message quotes values.
			return nil
		}
		documents = append(documents, document)
	}
}

// lockFile creates the file with which kubectl excludes other writers of a kubeconfig. It waits for a second at most.
func lockFile(path string) (unlock func(), err error) {
	name := path + ".lock"
	for range 50 {
		var f *os.File
		f, err = os.OpenFile(name, os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			f.Close()
			return func() { os.Remove(name) }, nil
		}
		if !errors.Is(err, fs.ErrExist) {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil, err
}

// overwrite replaces a file's content in place, which keeps its owner, mode and links. Readers take no lock, so the file
// is never empty: one write covers the old content, and only trailing newlines are cut off afterwards.
func overwrite(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	// Grow the file first, so that a full disk leaves the old content.
	growth := bytes.Repeat([]byte("\n"), max(len(text)-int(info.Size()), 0))
	_, err = f.WriteAt(growth, info.Size())
	err = errors.Join(err, f.Sync())
	if err != nil {
		return errors.Join(err, f.Truncate(info.Size()))
	}
	padding := bytes.Repeat([]byte("\n"), max(int(info.Size())-len(text), 0))
	if _, err := f.Write(slices.Concat(text, padding)); err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(len(text))), f.Sync())
}

// providerConfig returns the configuration of a user's auth-provider, or an empty node.
func providerConfig(document *yaml.Node, user string) *yaml.Node {
	for _, e := range valueOf(document, "users").Content {
		if valueOf(e, "name").Value == user {
			return valueOf(valueOf(valueOf(e, "user"), "auth-provider"), "config")
		}
	}
	return &yaml.Node{}
}

// valueOf returns the last value of a key in a mapping, or an empty node.
func valueOf(mapping *yaml.Node, key string) *yaml.Node {
	value := &yaml.Node{}
	for i := 1; mapping.Kind == yaml.MappingNode && i < len(mapping.Content); i += 2 {
		if mapping.Content[i-1].Value == key {
			value = mapping.Content[i]
		}
	}
	if value.Alias != nil {
		return value.Alias
	}
	return value
}

// setString sets the value of a key in a mapping of document. Keys that share the value through an alias keep the old one.
func setString(document, mapping *yaml.Node, key, text string) {
	expandAliases(document, valueOf(mapping, key))
	value := valueOf(mapping, key)
	if value.IsZero() {
		name := &yaml.Node{Kind: yaml.ScalarNode, Value: key, Style: yaml.DoubleQuotedStyle}
		mapping.Content = append(mapping.Content, name, value)
	}
	value.SetString(text)
	value.Style = yaml.DoubleQuotedStyle
}

// expandAliases replaces each alias of scalar below n with its value.
func expandAliases(n, scalar *yaml.Node) {
	if n.Alias == scalar {
		*n = yaml.Node{Kind: yaml.ScalarNode, Tag: scalar.Tag, Value: scalar.Value, Style: scalar.Style,
			HeadComment: n.HeadComment, LineComment: n.LineComment, FootComment: n.FootComment}
	}
	for _, child := range n.Content {
		expandAliases(child, scalar)
	}
}
