package consul

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-bexpr/grammar"
	"github.com/rollcall/rollcall/internal/catalog"
)

// The limits of one filter.
const (
	maxFilterBytes = 2048
	maxParserSteps = 500_000 // the parser backtracks, so each level of parentheses multiplies its steps
	maxRegexpSize  = 1000    // instructions of all its regular expressions
	filterWithin   = 2 * time.Second
)

var errSlowFilter = refuse(http.StatusInternalServerError, "the filter took more than %v: simplify it, or select by service and tag", filterWithin)

// filter is a compiled ?filter. Only its grammar is that of go-bexpr, whose evaluator no longer
// looks into lists as the one in Consul does: a term such as Checks.Status == critical is true if
// it is for any check, whatever the other terms find.
type filter struct {
	test       condition
	row        reflect.Type
	size       int // estimates the bytes that it takes
	regexpSize int
}

// A condition gets the row, or inside any and all the key and the value of an element.
type condition func(key, value reflect.Value) bool

type predicate func(reflect.Value) bool

// matches evaluates the filter for a pointer to a row.
func (f *filter) matches(row any) bool { return f.test(reflect.Value{}, reflect.ValueOf(row).Elem()) }

func (r *request) isFiltered() bool { return r.params.Get("filter") != "" }

// filterRows returns the rows that match the request's filter. It reuses rows, and never
// returns nil without an error.
func filterRows[T any](r *request, rows []T) ([]T, error) {
	if !r.isFiltered() {
		return listOrEmpty(rows), nil
	}
	f, err := r.parseFilter(reflect.TypeFor[T]())
	if err != nil {
		return nil, err
	}
	kept, began := rows[:0], time.Now()
	for i := range rows {
		if f.matches(&rows[i]) {
			kept = append(kept, rows[i])
		}
		if time.Since(began) > filterWithin {
			return nil, errSlowFilter
		}
	}
	return listOrEmpty(kept), nil
}

// parseFilter refuses unknown fields, operators that do not fit, and expressions that could take
// long for a single row.
func (r *request) parseFilter(row reflect.Type) (*filter, error) {
	const failed = "Failed to create boolean expression evaluator: "
	text := r.params.Get("filter")
	if len(text) > maxFilterBytes {
		return nil, badRequest(failed+"want at most %d bytes", maxFilterBytes)
	}
	f := &filter{row: row, size: 32 * len(text)}
	tree, err := grammar.Parse("", []byte(text), grammar.MaxExpressions(maxParserSteps))
	if err == nil {
		f.test, err = f.compile(tree, nil)
	}
	if err != nil {
		return nil, badRequest(failed+"%v", err)
	}
	return f, nil
}

// loop has the variables of any or all.
type loop struct {
	key, value         string // names; "" if there is none
	keyType, valueType reflect.Type
}

func (f *filter) compile(tree any, in *loop) (condition, error) {
	switch e := tree.(type) {
	case *grammar.UnaryExpression:
		operand, err := f.compile(e.Operand, in)
		return func(key, value reflect.Value) bool { return !operand(key, value) }, err
	case *grammar.BinaryExpression:
		left, leftErr := f.compile(e.Left, in)
		right, err := f.compile(e.Right, in)
		if err = errors.Join(leftErr, err); e.Operator == grammar.BinaryOpAnd {
			return func(key, value reflect.Value) bool { return left(key, value) && right(key, value) }, err
		}
		return func(key, value reflect.Value) bool { return left(key, value) || right(key, value) }, err
	case *grammar.CollectionExpression:
		if in != nil {
			return nil, errors.New("any and all cannot be nested")
		}
		return f.compileTerm(e.Selector, nil, e.Op == grammar.CollectionOpAll, func(t reflect.Type) (predicate, error) { return f.compileLoop(e, t) })
	case *grammar.MatchExpression:
		return f.compileTerm(e.Selector, in, e.Operator.NotPresentDisposition(), func(t reflect.Type) (predicate, error) { return f.compileMatch(e, t) })
	}
	return nil, fmt.Errorf("unknown expression %T", tree)
}

// compileTerm returns a condition that applies what last compiles to the value of a selector. It is
// missing if a map lacks the key, or a list the element.
func (f *filter) compileTerm(s grammar.Selector, in *loop, missing bool, last func(reflect.Type) (predicate, error)) (condition, error) {
	t, path, onKey := f.row, s.Path, false
	switch {
	case in == nil:
	case len(path) == 0 || path[0] == "" || path[0] != in.key && path[0] != in.value:
		return nil, fmt.Errorf("move %q out of any or all, which may use only their variables", s)
	case path[0] == in.key:
		t, path, onKey = in.keyType, path[1:], true
	default:
		t, path = in.valueType, path[1:]
	}
	test, err := compilePath(t, path, missing, last)
	if err != nil {
		return nil, fmt.Errorf("selector %q %w", s, err)
	}
	if onKey {
		return func(key, _ reflect.Value) bool { return test(key) }, nil
	}
	return func(_, value reflect.Value) bool { return test(value) }, nil
}

type (
	meshConnect struct{ Native bool }
	meshProxy   struct {
		DestinationServiceName, DestinationServiceID, LocalServiceAddress, Mode string
		LocalServicePort                                                        int
	}
)

// absentFields has fields of Consul's mesh and peering, which are zero in every row.
var absentFields = map[reflect.Type]map[string]any{
	reflect.TypeFor[catalog.Service](): {"Connect": meshConnect{}, "Proxy": meshProxy{}, "PeerName": ""},
	reflect.TypeFor[catalogService]():  {"ServiceConnect": meshConnect{}, "ServiceProxy": meshProxy{}, "PeerName": ""},
	reflect.TypeFor[catalog.Node]():    {"PeerName": ""},
	reflect.TypeFor[healthCheck]():     {"PeerName": ""},
}

func compilePath(t reflect.Type, path []string, missing bool, last func(reflect.Type) (predicate, error)) (predicate, error) {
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
		test, err := compilePath(t.Elem(), path, missing, last)
		return anyElement(test), err
	case kind == reflect.Slice:
		t, step = t.Elem(), func(v reflect.Value) (element reflect.Value) {
			if position >= 0 && position < v.Len() {
				element = v.Index(position)
			}
			return element
		}
	case absentFields[t][path[0]] != nil:
		zero := reflect.ValueOf(absentFields[t][path[0]])
		t, step = zero.Type(), func(reflect.Value) reflect.Value { return zero }
	case kind == reflect.Struct:
		if field, ok := t.FieldByName(path[0]); ok && field.IsExported() && !field.Anonymous && len(field.Index) == 1 {
			t, step = field.Type, func(v reflect.Value) reflect.Value { return v.Field(field.Index[0]) }
		}
	}
	if step == nil {
		return nil, errors.New("is not valid")
	}
	test, err := compilePath(t, path[1:], missing, last)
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

func (f *filter) compileLoop(e *grammar.CollectionExpression, t reflect.Type) (predicate, error) {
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
	test, err := f.compile(e.Inner, in)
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

func (f *filter) compileMatch(e *grammar.MatchExpression, t reflect.Type) (predicate, error) {
	if positive, ok := negated[e.Operator]; ok {
		test, err := f.compileMatch(&grammar.MatchExpression{Operator: positive, Value: e.Value}, t)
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
		re, err := f.compileRegexp(e.Value.Raw)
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

func (f *filter) compileRegexp(text string) (*regexp.Regexp, error) {
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, fmt.Errorf("has a bad pattern: %w", err)
	}
	size, widest := measureRegexp(parsed)
	if f.regexpSize += size; f.regexpSize > maxRegexpSize {
		return nil, errors.New("makes the regular expressions too large")
	}
	f.size += size * (128 + 8*widest) // each instruction may get a copy of a class such as \pL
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

func (r *request) nodeMeta() []string {
	return slices.Concat(r.params["node-meta"], r.params["node_meta"])
}

// matchesNode tells whether a node has every ?node-meta.
func (r *request) matchesNode(n catalog.Node) bool {
	for _, pair := range r.nodeMeta() {
		key, want, _ := strings.Cut(pair, ":")
		if value, ok := n.Meta[key]; !ok || value != want {
			return false
		}
	}
	return true
}

// matchesService tells whether an instance is a service with every ?tag and ?node-meta.
func (r *request) matchesService(v *view, in *instance) bool {
	for _, want := range r.params["tag"] {
		if want != "" && !slices.ContainsFunc(in.service.Tags, func(tag string) bool { return strings.EqualFold(tag, want) }) {
			return false
		}
	}
	return !in.isHost() && r.matchesNode(v.nodeOf(in))
}
