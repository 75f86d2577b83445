package servicefile

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// refuseGatus returns an error, which begins with a line number, if a document has the keys of Gatus.
// It runs before the search for unknown keys, which would name one of Gatus's other keys first.
func refuseGatus(root *yaml.Node) error {
	key := findConditions(root)
	if i := indexOf(root, "endpoints"); i >= 0 {
		key = root.Content[i]
	}
	if key == nil {
		return nil
	}
	return fmt.Errorf("%d: %q is a key of Gatus, whose files rollcall does not read: rewrite it as docs/guides/urls.md#move-from-gatus shows", key.Line, key.Value)
}

// findConditions returns the first key "conditions" of a service or a check, or nil.
func findConditions(n *yaml.Node) *yaml.Node {
	if i := indexOf(n, "conditions"); i >= 0 {
		return n.Content[i]
	}

	for i, child := range n.Content {
		isInner := n.Kind == yaml.SequenceNode
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			isInner = slices.Contains([]string{"service", "services", "check", "checks"}, foldKey(n.Content[i-1].Value))
		}
		if !isInner {
			continue
		}

		if key := findConditions(child); key != nil {
			return key
		}
	}
	return nil
}

// warnOfVariables adds a warning for each header of a service or a check that has ${NAME}, which Gatus would replace.
func (c *Contents) warnOfVariables(file string, block *yaml.Node) {
	const format = "%s:%d: the header %.64q has ${…}, which is sent as it is written: for a secret, use bearer_token_file or header_files"

	for key, value := range entriesOf(block) {
		switch foldKey(key.Value) {
		case "check", "checks":
			for _, check := range asList(value).Content {
				c.warnOfVariables(file, check)
			}
		case "header":
			for name, values := range entriesOf(value) {
				if hasVariable(values) {
					c.Warnings = append(c.Warnings, fmt.Sprintf(format, file, name.Line, name.Value))
				}
			}
		}
	}
}

func hasVariable(n *yaml.Node) bool {
	return strings.Contains(n.Value, "${") || slices.ContainsFunc(n.Content, hasVariable)
}
