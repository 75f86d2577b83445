package servicefile

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/hashicorp/hcl/hcl/ast"
	"github.com/hashicorp/hcl/hcl/parser"
	"github.com/hashicorp/hcl/hcl/scanner"
	"github.com/hashicorp/hcl/hcl/token"
	"go.yaml.in/yaml/v3"
)

// quotedSource matches where an error of the parser quotes the file, which may have secrets.
var quotedSource = regexp.MustCompile(`(?s)key '.*' expected`)

// parseHCL returns the tree of an HCL file. Its error begins with a line number.
func parseHCL(content []byte) (root *yaml.Node, err error) {
	if err := checkTokens(content); err != nil {
		return nil, err
	}
	file, err := parser.Parse(content)
	if err != nil {
		wrong := &parser.PosError{Err: err}
		errors.As(err, &wrong)
		return nil, fmt.Errorf("%d: %s", wrong.Pos.Line, quotedSource.ReplaceAllString(wrong.Err.Error(), "after a key, expected"))
	}
	return convertObject(1, file.Node.(*ast.ObjectList)), nil
}

// checkTokens finds the mistakes that the library handles badly. It drops a key without a value,
// takes quadratic time for errors in nested lists, and panics at literals that it cannot convert.
func checkTokens(content []byte) (err error) {
	var t token.Token
	defer func() {
		if recover() != nil {
			err = fmt.Errorf("%d: invalid number or escape sequence", t.Pos.Line)
		}
	}()
	tokens := scanner.New(content)
	tokens.Error = func(at token.Pos, text string) { err = fmt.Errorf("%d: %s", at.Line, text) }
	closers := map[token.Type]token.Type{token.LBRACE: token.RBRACE, token.LBRACK: token.RBRACK}
	var open []token.Token
	for last := t; last.Type != token.EOF; last = t {
		for t = tokens.Scan(); t.Type == token.COMMENT; {
			t = tokens.Scan()
		}
		switch _, opens := closers[t.Type]; {
		case err != nil:
			return err
		case opens && len(open) == maxDepth:
			return fmt.Errorf("%d: %w", t.Pos.Line, errTooDeep)
		case opens:
			open = append(open, t)
		case t.Type.IsLiteral():
			t.Value()
		case last.Type == token.ASSIGN:
			return fmt.Errorf("%d: want a value after =, such as a number or a text in double quotes", last.Pos.Line)
		case len(open) > 0 && t.Type == closers[open[len(open)-1].Type]:
			open = open[:len(open)-1]
		case t.Type == token.RBRACE || t.Type == token.RBRACK:
			return fmt.Errorf("%d: unexpected %s", t.Pos.Line, t.Text)
		case t.Type == token.EOF && len(open) > 0:
			return fmt.Errorf("%d: this %s is never closed", open[0].Pos.Line, open[0].Text)
		}
	}
	return nil
}

// convertObject follows HCL's decoder: a block is a list of one object, labels are nested blocks,
// and the lists of a repeated key are joined.
func convertObject(line int, list *ast.ObjectList) *yaml.Node {
	object, lists := newNode(yaml.MappingNode, line), make(map[string]*yaml.Node)
	for _, item := range list.Items {
		key, value := newScalar(item.Pos().Line, item.Keys[0].Token.Value()), convertValue(item.Val)
		for _, label := range slices.Backward(item.Keys[1:]) {
			value = newNode(yaml.MappingNode, key.Line, newScalar(key.Line, label.Token.Value()), value)
		}
		if value = asList(value); value.Kind == yaml.SequenceNode {
			if earlier := lists[key.Value]; earlier != nil {
				earlier.Content = append(earlier.Content, value.Content...)
				continue
			}
			lists[key.Value] = value
		}
		object.Content = append(object.Content, key, value)
	}
	return object
}

func convertValue(n ast.Node) *yaml.Node {
	switch n := n.(type) {
	case *ast.ObjectType:
		return convertObject(n.Pos().Line, n.List)
	case *ast.ListType:
		list := newNode(yaml.SequenceNode, n.Pos().Line)
		for _, element := range n.List {
			list.Content = append(list.Content, convertValue(element))
		}
		return list
	}
	t := n.(*ast.LiteralType).Token
	if t.Type == token.FLOAT { // the version 1.10 is not 1.1
		return newScalar(t.Pos.Line, t.Text)
	}
	return newScalar(t.Pos.Line, t.Value())
}
