package servicefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"
)

// parseJSON returns the tree of a JSON file. Its error begins with a line number.
func parseJSON(content []byte) (*yaml.Node, error) {
	r := jsonReader{tokens: json.NewDecoder(bytes.NewReader(content)), content: content, line: 1}
	if wrong, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(content, new(json.RawMessage))); ok {
		return nil, fmt.Errorf("%d: %w", r.advanceTo(max(wrong.Offset-1, 0)), wrong)
	}
	r.tokens.UseNumber()
	return r.readValue(), nil
}

// jsonReader reads valid JSON, and counts its lines.
type jsonReader struct {
	tokens  *json.Decoder
	content []byte
	offset  int64
	line    int // at offset
}

func (r *jsonReader) advanceTo(offset int64) (line int) {
	r.line, r.offset = r.line+bytes.Count(r.content[r.offset:offset], []byte("\n")), offset
	return r.line
}

func (r *jsonReader) readValue() *yaml.Node {
	token, _ := r.tokens.Token()
	n := &yaml.Node{Line: r.advanceTo(r.tokens.InputOffset())}
	switch token {
	case json.Delim('{'):
		n.Kind = yaml.MappingNode
	case json.Delim('['):
		n.Kind = yaml.SequenceNode
	case nil:
		n.Kind, n.Tag = yaml.ScalarNode, "!!null"
		return n
	default:
		return newScalar(n.Line, token)
	}
	for r.tokens.More() {
		n.Content = append(n.Content, r.readValue())
	}
	_, _ = r.tokens.Token() // the closing bracket
	return n
}
