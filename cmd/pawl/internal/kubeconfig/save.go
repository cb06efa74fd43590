package kubeconfig

import (
	"bytes"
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
	if !isRegular(l.file) {
		return fmt.Errorf("%s is not a regular file", l.file)
	}
	unlock, err := lockFile(l.file)
	if err != nil {
		return err
	}
	defer unlock()
	documents, err := readDocuments(l.file)
	if err != nil {
		return err
	}
	config := providerConfig(documents[0].Content[0], l.user)
	for _, key := range []string{"idp-issuer-url", "client-id"} {
		if valueOf(config, key).Value != l.config[key] {
			return fmt.Errorf("the %s of user %q in %s has changed", key, l.user, l.file)
		}
	}
	setString(config, "id-token", t.ID)
	setString(config, "refresh-token", t.Refresh)
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	for _, document := range documents {
		err = errors.Join(err, encoder.Encode(document))
	}
	if errors.Join(err, encoder.Close()) != nil {
		return fmt.Errorf("%s cannot be encoded again", l.file)
	}
	return overwrite(l.file, out.Bytes())
}

// readDocuments returns the YAML documents of a file, of which there is at least one. Only the first is the kubeconfig.
func readDocuments(path string) ([]*yaml.Node, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	var documents []*yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		document := &yaml.Node{}
		err := decoder.Decode(document)
		if err == io.EOF && len(documents) > 0 {
			return documents, nil
		}
		if err != nil || len(document.Content) == 0 { // The parser's message quotes values.
			return nil, fmt.Errorf("%s is malformed", path)
		}
		documents = append(documents, document)
	}
}

func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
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

// setString sets the value of a key in a mapping. It quotes what it writes, so that JSON stays JSON.
func setString(mapping *yaml.Node, key, text string) {
	value := valueOf(mapping, key)
	if value.IsZero() {
		name := &yaml.Node{Kind: yaml.ScalarNode, Value: key, Style: yaml.DoubleQuotedStyle}
		mapping.Content = append(mapping.Content, name, value)
	}
	value.SetString(text)
	value.Style = yaml.DoubleQuotedStyle
}
