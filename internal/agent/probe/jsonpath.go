package probe

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/theory/jsonpath"
	"github.com/theory/jsonpath/registry"
	"github.com/theory/jsonpath/spec"
)

var errPattern = errors.New("the pattern of match or search must be a regular expression, such as 'john.*'")

var pathParser = sync.OnceValue(func() *jsonpath.Parser {
	functions := registry.New()
	correctPatterns(functions.Get("match"))
	correctPatterns(functions.Get("search"))
	return jsonpath.NewParser(jsonpath.WithRegistry(functions))
})

// correctPatterns changes a function of the library that takes a pattern. The library accepts an invalid
// pattern and then matches nothing, panics at a missing one, and anchors only the ends of the outer
// alternatives, so that UP|OK would match NOT_OK.
func correctPatterns(function *spec.FuncExtension) {
	original := *function

	validate := func(args []spec.FuncExprArg) error {
		if err := original.Validate(args); err != nil {
			return err
		}
		if literal, ok := args[1].(*spec.LiteralArg); ok && !isPattern(literal.Value()) {
			return errPattern
		}
		return nil
	}

	evaluate := func(args []spec.PathValue) spec.PathValue {
		pattern := spec.ValueFrom(args[1])
		if pattern == nil {
			return spec.LogicalFalse
		}
		if text, ok := pattern.Value().(string); ok {
			pattern = spec.Value("(?:" + text + ")")
		}
		return original.Evaluate([]spec.PathValue{args[0], pattern})
	}

	*function = *spec.Extension(original.Name(), original.ReturnType(), validate, evaluate)
}

func isPattern(value any) bool {
	text, isText := value.(string)
	_, err := regexp.Compile(text)
	return isText && err == nil
}

// parseExpression parses a logical expression of RFC 9535, which is the content of a filter. That takes only
// microseconds, so each probe does it anew.
func parseExpression(expression string) (*spec.FilterSelector, error) {
	path, err := pathParser().Parse("$[?" + expression + "]")
	if err == nil {
		segments := path.Query().Segments()
		if len(segments) == 1 && len(segments[0].Selectors()) == 1 {
			return segments[0].Selectors()[0].(*spec.FilterSelector), nil
		}
	} else if strings.Contains(err.Error(), errPattern.Error()) { // the library keeps only the text
		return nil, errPattern
	}

	// The library's error counts positions in the text that surrounds the expression here.
	return nil, fmt.Errorf("got %.100q, want a filter expression of JSONPath (RFC 9535) with texts in quotes, "+
		"such as $.status == 'UP', $['max-age'] > 0 or length($.items) > 0", expression)
}

func validateExpression(expression string) error {
	_, err := parseExpression(expression)
	return err
}
