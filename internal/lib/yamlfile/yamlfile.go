// Package yamlfile reads the YAML files that users give to rollcall: settings, expectations and
// services. docs/reference/configuration.md describes the dialect.
//
// A file becomes a tree of nodes without aliases and merge keys. Scalars keep the text that was
// written, because the key decides the type: 1.10 may be a version, and no may be a name. Repeated
// keys stay in the tree too, since the values of some keys add up.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

const nullTag = "!!null"

// Error is a mistake in a file. It quotes no value, which might be a secret.
type Error struct {
	Line int
	Text string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Text) }

// InFile returns err as FILE:LINE: TEXT if it is an [Error], and otherwise unchanged.
func InFile(file string, err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		return fmt.Errorf("%s:%d: %s", file, e.Line, e.Text)
	}
	return err
}

// Document is one document of a file.
type Document struct {
	Line int // of its ---, or else of its content
	Root *yaml.Node
}

// Parse returns the documents of a text that package textfile has normalized. It leaves out empty
// documents unless there are no others, and top-level keys that begin with x-, which are a place for
// anchors. No node occurs twice in the result, so callers may change it. The error is an [Error].
func Parse(text []byte) ([]Document, error) { return ParseEdited(text, func(*yaml.Node) {}) }

// ParseEdited is [Parse], but lets edit change each root while it still has its aliases and merge keys.
func ParseEdited(text []byte, edit func(root *yaml.Node)) ([]Document, error) {
	if err := checkDensity(text); err != nil {
		return nil, err
	}
	nodes, err := decode(text)
	if err != nil {
		return nil, explain(text)
	}

	var documents []Document
	var e expander
	for _, n := range nodes {
		edit(n.Content[0])
		root, err := e.expand(withoutExtensions(n.Content[0]), 0)
		if err != nil {
			return nil, err
		}
		if !IsNull(root) {
			documents = append(documents, Document{n.Line, root})
		}
	}

	if len(documents) == 0 && len(nodes) > 0 {
		return []Document{{nodes[0].Line, &yaml.Node{Kind: yaml.ScalarNode, Tag: nullTag, Line: nodes[0].Line}}}, nil
	}
	return documents, nil
}

func decode(text []byte) (documents []*yaml.Node, _ error) {
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		document := new(yaml.Node)
		if err := decoder.Decode(document); errors.Is(err, io.EOF) {
			return documents, nil
		} else if err != nil {
			return nil, err
		}
		documents = append(documents, document)
	}
}

func withoutExtensions(root *yaml.Node) *yaml.Node {
	if root.Kind != yaml.MappingNode {
		return root
	}

	rest := *root
	rest.Content = nil
	for key, value := range Pairs(root) {
		if !IsExtension(key.Value) {
			rest.Content = append(rest.Content, key, value)
		}
	}
	return &rest
}

// IsExtension reports whether a top-level key is the user's own, as in a Compose file.
func IsExtension(key string) bool { return strings.HasPrefix(strings.ToLower(key), "x-") }

// Pairs yields the keys and values of a mapping.
func Pairs(mapping *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		for pair := range slices.Chunk(mapping.Content, 2) {
			if !yield(pair[0], pair[1]) {
				return
			}
		}
	}
}

// Items returns the items of a list, or else the node itself.
func Items(n *yaml.Node) []*yaml.Node {
	if n.Kind == yaml.SequenceNode {
		return n.Content
	}
	return []*yaml.Node{n}
}

// IsNull reports whether a value is missing, or is an unquoted null or ~.
func IsNull(n *yaml.Node) bool { return n.Tag == nullTag }

// IsUnset reports whether a value is an unquoted null or ~. A missing value is not: it is what a
// broken template leaves, so it must not select a default.
func IsUnset(n *yaml.Node) bool { return IsNull(n) && n.Value != "" }

// Bool parses the value of a switch. It takes the words of YAML 1.1 and of Go's flags, in any case.
func Bool(text string) (value, ok bool) {
	switch strings.ToLower(text) {
	case "true", "yes", "on", "t", "y", "1":
		return true, true
	case "false", "no", "off", "f", "n", "0":
		return false, true
	}
	return false, false
}
