package servicefile

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

const (
	maxDepth = 64
	maxKeys  = 1000   // of one block; the YAML decoder compares every key with every other
	maxItems = 10_000 // of one list
)

var errTooDeep = fmt.Errorf("want at most %d levels of blocks and lists", maxDepth)

func newScalar(line int, value any) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Line: line, Value: fmt.Sprint(value)}
}

func newNode(kind yaml.Kind, line int, content ...*yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: kind, Line: line, Content: content}
}

// asList wraps a block in a list, and returns anything else as it is.
func asList(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.MappingNode {
		return newNode(yaml.SequenceNode, n.Line, n)
	}
	return n
}

func foldKey(key string) string { return strings.ToLower(strings.ReplaceAll(key, "_", "")) }

// indexOf returns the index of a key in the content of a block, or -1.
func indexOf(block *yaml.Node, key string) int {
	for i := 0; block.Kind == yaml.MappingNode && i < len(block.Content); i += 2 {
		if strings.EqualFold(block.Content[i].Value, key) {
			return i
		}
	}
	return -1
}

// entriesOf yields the keys and values of a block, and nothing for anything else.
func entriesOf(block *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		for i := 0; block.Kind == yaml.MappingNode && i < len(block.Content); i += 2 {
			if !yield(block.Content[i], block.Content[i+1]) {
				return
			}
		}
	}
}

// checkSize returns an error, which begins with a line number, if a tree is too deep or too wide.
func checkSize(n *yaml.Node, depth int) (err error) {
	if depth > maxDepth {
		return fmt.Errorf("%d: %w", n.Line, errTooDeep)
	}
	if n.Kind == yaml.MappingNode && len(n.Content) > 2*maxKeys || len(n.Content) > maxItems {
		return fmt.Errorf("%d: want at most %d keys in a block, and %d items in a list", n.Line, maxKeys, maxItems)
	}
	for _, child := range n.Content {
		err = cmp.Or(err, checkSize(child, depth+1))
	}
	return err
}

// shapeBlocks gives the parts of a service or a check the shapes that a registration wants. In
// Consul's files, a block and a list of blocks stand for each other.
func shapeBlocks(n *yaml.Node) {
	if n.Kind != yaml.MappingNode {
		return
	}
	for pair := range slices.Chunk(n.Content, 2) {
		switch foldKey(pair[0].Value) {
		case "meta", "header", "headerfiles", "weights", "locality":
			pair[1] = mergeBlocks(pair[1])
		case "taggedaddresses":
			pair[1] = mergeBlocks(pair[1])
			for i, address := range pair[1].Content {
				pair[1].Content[i] = mergeBlocks(address)
			}
		case "checks", "ports":
			pair[1] = asList(pair[1])
			fallthrough
		case "check":
			for _, block := range asList(pair[1]).Content {
				shapeBlocks(block)
			}
		}
	}
	// A list under check goes to the end of checks, which is the order in which Consul numbers them.
	switch one, many := indexOf(n, "check"), indexOf(n, "checks"); {
	case one < 0 || n.Content[one+1].Kind != yaml.SequenceNode:
	case many < 0 && indexOf(n, "<<") >= 0: // a new key would hide the checks that YAML merges in
	case many < 0:
		n.Content[one].Value = "checks"
	case n.Content[many+1].Kind == yaml.SequenceNode || n.Content[many+1].Tag == "!!null":
		n.Content[many+1] = newNode(yaml.SequenceNode, n.Line, slices.Concat(n.Content[many+1].Content, n.Content[one+1].Content)...)
		n.Content = slices.Delete(n.Content, one, one+2)
	}
}

// mergeBlocks makes one block of a list of blocks, and returns anything else as it is.
func mergeBlocks(n *yaml.Node) *yaml.Node {
	if n.Kind != yaml.SequenceNode || slices.ContainsFunc(n.Content, func(e *yaml.Node) bool { return e.Kind != yaml.MappingNode }) {
		return n
	}
	merged := newNode(yaml.MappingNode, n.Line)
	for _, block := range n.Content {
		merged.Content = append(merged.Content, block.Content...)
	}
	return merged
}

// dropRepeats keeps the last value of each key, as Consul does, and returns the keys that it drops.
func dropRepeats(n *yaml.Node) (dropped []*yaml.Node) {
	seen := make(map[string]bool)
	for i := len(n.Content) - 2; n.Kind == yaml.MappingNode && i >= 0; i -= 2 {
		key := n.Content[i]
		if seen[key.Value] {
			dropped, n.Content = append(dropped, key), slices.Delete(n.Content, i, i+2)
		}
		seen[key.Value] = true
	}
	for _, child := range n.Content {
		dropped = append(dropped, dropRepeats(child)...)
	}
	return dropped
}
