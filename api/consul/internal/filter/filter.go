// Package filter evaluates the expressions of Consul's ?filter parameter over structs. Parse checks
// an expression against the type of its rows and limits its cost, so evaluation cannot fail.
//
// Only the grammar comes from go-bexpr. Its evaluator does not look into lists, and Consul's does:
// a term such as Checks.Status == critical is true if it is for any check, whatever the other terms find.
package filter

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"

	"github.com/hashicorp/go-bexpr/grammar"
)

// The limits of one filter.
const (
	maxBytes       = 2048
	maxParserSteps = 500_000 // the parser backtracks, so each level of parentheses multiplies its steps
	maxRegexpSize  = 1000    // instructions of all its regular expressions
)

// Filter is a compiled expression. It is safe for concurrent use.
type Filter struct {
	Matches func(row any) bool // takes a pointer to a row
	Size    int                // estimated memory, in bytes
}

// ZeroFields lists, by struct type and name, fields that the struct lacks but an expression may
// select. Each has the same value in every row.
type ZeroFields map[reflect.Type]map[string]any

// Parse compiles an expression for rows of a type. It refuses unknown fields, operators that do not
// fit, and expressions that could take long for a single row.
func Parse(text string, row reflect.Type, zero ZeroFields) (Filter, error) {
	if len(text) > maxBytes {
		return Filter{}, fmt.Errorf("want at most %d bytes", maxBytes)
	}
	tree, err := grammar.Parse("", []byte(text), grammar.MaxExpressions(maxParserSteps))
	if err != nil {
		return Filter{}, err
	}
	c := compiler{row: row, zero: zero, size: 32 * len(text)}
	test, err := c.compile(tree, nil)
	if err != nil {
		return Filter{}, err
	}
	return Filter{Matches: func(row any) bool { return test(reflect.Value{}, reflect.ValueOf(row).Elem()) }, Size: c.size}, nil
}

// compiler turns the syntax tree of one expression into a condition.
type compiler struct {
	row        reflect.Type
	zero       ZeroFields
	size       int // see Filter.Size
	regexpSize int // instructions so far
}

// A condition gets the row, or inside any and all the key and the value of an element.
type condition func(key, value reflect.Value) bool

type predicate func(reflect.Value) bool

// loop has the variables of any or all.
type loop struct {
	key, value         string // names; "" if there is none
	keyType, valueType reflect.Type
}

func (c *compiler) compile(tree any, in *loop) (condition, error) {
	switch e := tree.(type) {
	case *grammar.UnaryExpression:
		operand, err := c.compile(e.Operand, in)
		return func(key, value reflect.Value) bool { return !operand(key, value) }, err
	case *grammar.BinaryExpression:
		left, leftErr := c.compile(e.Left, in)
		right, err := c.compile(e.Right, in)
		if err = errors.Join(leftErr, err); e.Operator == grammar.BinaryOpAnd {
			return func(key, value reflect.Value) bool { return left(key, value) && right(key, value) }, err
		}
		return func(key, value reflect.Value) bool { return left(key, value) || right(key, value) }, err
	case *grammar.CollectionExpression:
		if in != nil {
			return nil, errors.New("any and all cannot be nested")
		}
		return c.compileTerm(e.Selector, nil, e.Op == grammar.CollectionOpAll, func(t reflect.Type) (predicate, error) { return c.compileLoop(e, t) })
	case *grammar.MatchExpression:
		return c.compileTerm(e.Selector, in, e.Operator.NotPresentDisposition(), func(t reflect.Type) (predicate, error) { return c.compileMatch(e, t) })
	}
	return nil, fmt.Errorf("unknown expression %T", tree)
}

// compileTerm returns a condition that applies what last compiles to the value of a selector. It is
// missing if a map lacks the key, or a list the element.
func (c *compiler) compileTerm(s grammar.Selector, in *loop, missing bool, last func(reflect.Type) (predicate, error)) (condition, error) {
	t, path, onKey := c.row, s.Path, false
	switch {
	case in == nil:
	case len(path) == 0 || path[0] == "" || path[0] != in.key && path[0] != in.value:
		return nil, fmt.Errorf("move %q out of any or all, which may use only their variables", s)
	case path[0] == in.key:
		t, path, onKey = in.keyType, path[1:], true
	default:
		t, path = in.valueType, path[1:]
	}
	test, err := c.compilePath(t, path, missing, last)
	if err != nil {
		return nil, fmt.Errorf("selector %q %w", s, err)
	}
	if onKey {
		return func(key, _ reflect.Value) bool { return test(key) }, nil
	}
	return func(_, value reflect.Value) bool { return test(value) }, nil
}

func (c *compiler) compilePath(t reflect.Type, path []string, missing bool, last func(reflect.Type) (predicate, error)) (predicate, error) {
	if len(path) == 0 {
		return last(t)
	}
	position, notNumber := strconv.Atoi(path[0])
	var step func(reflect.Value) reflect.Value // gives the zero Value for what is missing
	switch kind := t.Kind(); {
	case kind == reflect.Map:
		key := reflect.ValueOf(path[0])
		t, step = t.Elem(), func(v reflect.Value) reflect.Value { return v.MapIndex(key) }
	case kind == reflect.Slice && notNumber != nil:
		test, err := c.compilePath(t.Elem(), path, missing, last)
		return anyElement(test), err
	case kind == reflect.Slice:
		t, step = t.Elem(), func(v reflect.Value) (element reflect.Value) {
			if position >= 0 && position < v.Len() {
				element = v.Index(position)
			}
			return element
		}
	case c.zero[t][path[0]] != nil:
		zero := reflect.ValueOf(c.zero[t][path[0]])
		t, step = zero.Type(), func(reflect.Value) reflect.Value { return zero }
	case kind == reflect.Struct:
		if field, ok := t.FieldByName(path[0]); ok && field.IsExported() && !field.Anonymous && len(field.Index) == 1 {
			t, step = field.Type, func(v reflect.Value) reflect.Value { return v.Field(field.Index[0]) }
		}
	}
	if step == nil {
		return nil, errors.New("is not valid")
	}
	test, err := c.compilePath(t, path[1:], missing, last)
	return func(v reflect.Value) bool {
		if v = step(v); v.IsValid() {
			return test(v)
		}
		return missing
	}, err
}

func anyElement(test predicate) predicate {
	return func(list reflect.Value) bool {
		for i := range list.Len() {
			if test(list.Index(i)) {
				return true
			}
		}
		return false
	}
}

func (c *compiler) compileLoop(e *grammar.CollectionExpression, t reflect.Type) (predicate, error) {
	names := e.NameBinding
	in := &loop{key: names.Index, value: names.Value}
	switch t.Kind() { // a single name stands for the key of a map, but for the value of a list
	case reflect.Map:
		in.key, in.keyType = in.key+names.Default, t.Key()
	case reflect.Slice:
		in.value, in.keyType = in.value+names.Default, reflect.TypeFor[int]()
	default:
		return nil, errors.New("is not a list or a map")
	}
	in.valueType = t.Elem()
	test, err := c.compile(e.Inner, in)
	all := e.Op == grammar.CollectionOpAll
	return func(v reflect.Value) bool {
		for key, value := range v.Seq2() {
			if test(key, value) != all {
				return !all
			}
		}
		return all
	}, err
}

// negated has the operators that deny another.
var negated = map[grammar.MatchOperator]grammar.MatchOperator{
	grammar.MatchNotEqual: grammar.MatchEqual, grammar.MatchNotIn: grammar.MatchIn, grammar.MatchNotContains: grammar.MatchIn,
	grammar.MatchIsNotEmpty: grammar.MatchIsEmpty, grammar.MatchNotMatches: grammar.MatchMatches, grammar.MatchIsNotNil: grammar.MatchIsNil,
}

func (c *compiler) compileMatch(e *grammar.MatchExpression, t reflect.Type) (predicate, error) {
	if positive, ok := negated[e.Operator]; ok {
		test, err := c.compileMatch(&grammar.MatchExpression{Operator: positive, Value: e.Value}, t)
		return func(v reflect.Value) bool { return !test(v) }, err
	}
	op, kind := e.Operator, t.Kind()
	contains, isCollection := op == grammar.MatchIn || op == grammar.MatchContains, kind == reflect.Map || kind == reflect.Slice
	switch {
	case op == grammar.MatchEqual:
		return compileEqual(e.Value.Raw, t)
	case contains && kind == reflect.String:
		return func(v reflect.Value) bool { return strings.Contains(v.String(), e.Value.Raw) }, nil
	case contains && kind == reflect.Map:
		key := reflect.ValueOf(e.Value.Raw)
		return func(v reflect.Value) bool { return v.MapIndex(key).IsValid() }, nil
	case contains && kind == reflect.Slice:
		test, err := compileEqual(e.Value.Raw, t.Elem())
		return anyElement(test), err
	case op == grammar.MatchIsEmpty && (isCollection || kind == reflect.String):
		return func(v reflect.Value) bool { return v.Len() == 0 }, nil
	case op == grammar.MatchIsNil && (isCollection || kind == reflect.Struct):
		return func(v reflect.Value) bool { return isCollection && v.IsNil() }, nil
	case op == grammar.MatchMatches && kind == reflect.String:
		re, err := c.compileRegexp(e.Value.Raw)
		return func(v reflect.Value) bool { return re.MatchString(v.String()) }, err
	}
	return nil, errOperator
}

var errOperator = errors.New("does not fit its operator")

func compileEqual(text string, t reflect.Type) (test predicate, err error) {
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.String:
		return func(v reflect.Value) bool { return v.String() == text }, nil
	case t.Kind() == reflect.Bool:
		var want bool
		want, err = strconv.ParseBool(text)
		test = func(v reflect.Value) bool { return v.Bool() == want }
	case zero.CanInt(), zero.CanUint():
		var want int64
		want, err = strconv.ParseInt(text, 0, 64)
		test = func(v reflect.Value) bool {
			return v.CanInt() && v.Int() == want || v.CanUint() && int64(v.Uint()) == want
		}
	default:
		return nil, errOperator
	}
	if err != nil {
		return nil, fmt.Errorf("cannot be %q", text)
	}
	return test, nil
}

func (c *compiler) compileRegexp(text string) (*regexp.Regexp, error) {
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, fmt.Errorf("has a bad pattern: %w", err)
	}
	size, widest := measureRegexp(parsed)
	if c.regexpSize += size; c.regexpSize > maxRegexpSize {
		return nil, errors.New("makes the regular expressions too large")
	}
	c.size += size * (128 + 8*widest) // each instruction may get a copy of a class such as \pL
	return regexp.Compile(text)
}

// measureRegexp estimates the instructions of a regular expression without compiling it, and returns
// how many runes describe its widest class.
func measureRegexp(re *syntax.Regexp) (size, widest int) {
	if re.Op == syntax.OpLiteral {
		return len(re.Rune), 0
	}
	size, widest = 1, len(re.Rune)
	for _, sub := range re.Sub {
		subSize, subWidest := measureRegexp(sub)
		size, widest = size+subSize*max(1, re.Min, re.Max), max(widest, subWidest)
	}
	return size, widest
}
