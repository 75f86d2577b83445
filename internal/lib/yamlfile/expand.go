package yamlfile

import (
	"fmt"

	"go.yaml.in/yaml/v3"
)

const (
	maxDepth = 100 // also ends an alias inside its own anchor

	// What the aliases of one file may copy. Ten short lines could otherwise become a billion nodes.
	maxCopiedNodes = 500_000
	maxCopiedBytes = 4 << 20
)

// expander copies trees, and replaces their aliases and merge keys.
type expander struct {
	alias        *yaml.Node // the outermost one that is being replaced, or nil
	nodes, bytes int        // copied for aliases so far
}

func (e *expander) expand(n *yaml.Node, depth int) (*yaml.Node, error) {
	if n.Kind == yaml.AliasNode {
		return e.expandAlias(n, depth)
	}
	if depth > maxDepth {
		return nil, &Error{n.Line, fmt.Sprintf("want at most %d levels of blocks and lists, and no alias inside its own anchor", maxDepth)}
	}
	if err := e.count(n); err != nil {
		return nil, err
	}

	if n.Kind == yaml.ScalarNode && e.alias == nil { // its only occurrence needs no copy
		return n, nil
	}

	result := &yaml.Node{Kind: n.Kind, Style: n.Style, Tag: n.Tag, Value: n.Value, Line: n.Line}
	for _, child := range n.Content {
		child, err := e.expand(child, depth+1)
		if err != nil {
			return nil, err
		}
		result.Content = append(result.Content, child)
	}

	if n.Kind == yaml.MappingNode {
		return result, merge(result)
	}
	return result, nil
}

func (e *expander) expandAlias(alias *yaml.Node, depth int) (*yaml.Node, error) {
	if e.alias == nil {
		e.alias = alias
		defer func() { e.alias = nil }()
	}

	result, err := e.expand(alias.Alias, depth)
	if err != nil {
		return nil, err
	}
	result.Line = alias.Line
	return result, nil
}

func (e *expander) count(n *yaml.Node) error {
	if e.alias == nil {
		return nil
	}

	e.nodes, e.bytes = e.nodes+1, e.bytes+len(n.Value)
	if e.nodes > maxCopiedNodes || e.bytes > maxCopiedBytes {
		return &Error{e.alias.Line, fmt.Sprintf("the aliases make this file too large: they may copy %d keys and values, and %d MiB", maxCopiedNodes, maxCopiedBytes>>20)}
	}
	return nil
}

// merge replaces the << of a mapping whose children are expanded. Its own keys override merged ones,
// and an earlier block in <<: [*a, *b] overrides a later one.
func merge(mapping *yaml.Node) error {
	var own, merged, blocks []*yaml.Node
	for key, value := range Pairs(mapping) {
		switch {
		case key.Kind != yaml.ScalarNode: // usually the {{ name }} of a template that was not rendered
			return &Error{key.Line, "a key is a block or a list: put a value that begins with {{ in quotes"}
		case key.Tag == "!!merge":
			blocks = append(blocks, Items(value)...)
		default:
			own = append(own, key, value)
		}
	}

	if mapping.Content = own; len(blocks) == 0 {
		return nil
	}

	source := map[string]*yaml.Node{} // the block that supplies each key
	for key := range Pairs(mapping) {
		source[key.Value] = mapping
	}
	for _, block := range blocks {
		if block.Kind != yaml.MappingNode {
			return &Error{block.Line, "<<: want an alias of keys and values, such as *defaults, or a list of such aliases"}
		}
		for key, value := range Pairs(block) {
			if source[key.Value] == nil || source[key.Value] == block {
				source[key.Value], merged = block, append(merged, key, value)
			}
		}
	}

	mapping.Content = append(merged, own...)
	return nil
}
