package consul

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-bexpr"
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

// filter is a parsed ?filter.
type filter struct {
	evaluator  *bexpr.Evaluator
	row        reflect.Type
	regexpSize int
	perCheck   bool // it has a selector such as Checks.Status, which go-bexpr does not look up in a list
}

// entryWithCheck is what a filter with perCheck sees of a serviceEntry, once for each check.
type entryWithCheck struct {
	Node    catalog.Node
	Service catalog.Service
	Checks  healthCheck
}

// filterRows returns the rows that match the request's filter. It reuses rows, and never
// returns nil without an error.
func filterRows[T any](r *request, rows []T) ([]T, error) {
	text := r.params.Get("filter")
	if text == "" {
		return listOrEmpty(rows), nil
	}
	f, err := parseFilter(text, reflect.TypeFor[T]())
	if err != nil {
		return nil, badRequest("Failed to create boolean expression evaluator: %v", err)
	}
	kept, began := rows[:0], time.Now()
	for _, row := range rows {
		switch matches, err := f.matchRow(row); {
		case err != nil:
			return nil, badRequest("Failed to evaluate the filter: %v", err)
		case time.Since(began) > filterWithin:
			return nil, refuse(http.StatusInternalServerError, "the filter took more than %v: simplify it, or select by service and tag", filterWithin)
		case matches:
			kept = append(kept, row)
		}
	}
	return listOrEmpty(kept), nil
}

func parseFilter(text string, row reflect.Type) (*filter, error) {
	if len(text) > maxFilterBytes {
		return nil, fmt.Errorf("want at most %d bytes", maxFilterBytes)
	}
	tree, err := grammar.Parse("", []byte(text), grammar.MaxExpressions(maxParserSteps))
	if err != nil {
		return nil, err
	}
	f := &filter{row: row}
	if err := f.checkExpression(tree, false); err != nil {
		return nil, err
	}
	f.evaluator, err = bexpr.CreateEvaluator(text)
	return f, err
}

// checkExpression refuses unknown fields, and expressions that could take long for a single row.
func (f *filter) checkExpression(tree any, inLoop bool) error {
	switch e := tree.(type) {
	case *grammar.UnaryExpression:
		return f.checkExpression(e.Operand, inLoop)
	case *grammar.BinaryExpression:
		return errors.Join(f.checkExpression(e.Left, inLoop), f.checkExpression(e.Right, inLoop))
	case *grammar.CollectionExpression:
		if inLoop {
			return errors.New("any and all cannot be nested")
		}
		return errors.Join(f.checkSelector(e.Selector), f.checkExpression(e.Inner, true))
	case *grammar.MatchExpression:
		if e.Operator == grammar.MatchMatches || e.Operator == grammar.MatchNotMatches {
			if err := f.checkRegexp(e.Value.Raw); err != nil {
				return err
			}
		}
		if !inLoop {
			return f.checkSelector(e.Selector)
		}
		if path := e.Selector.Path; len(path) > 0 {
			if _, isField := f.row.FieldByName(path[0]); isField {
				return fmt.Errorf("move %q out of any or all, which may use only their variables", e.Selector)
			}
		}
	}
	return nil
}

func (f *filter) checkRegexp(text string) error {
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return err
	}
	if f.regexpSize += regexpSize(parsed); f.regexpSize > maxRegexpSize {
		return errors.New("the regular expressions are too large")
	}
	return nil
}

// regexpSize estimates the instructions of a regular expression without compiling it.
func regexpSize(re *syntax.Regexp) int {
	size := 1
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += regexpSize(sub) * max(1, re.Min, re.Max)
	}
	return size
}

// checkSelector refuses a selector that no row can have, also when there are no rows.
func (f *filter) checkSelector(s grammar.Selector) error {
	t := f.row
	for _, name := range s.Path {
		if _, err := strconv.Atoi(name); t.Kind() == reflect.Map || t.Kind() == reflect.Slice && err == nil {
			t = t.Elem()
			continue
		}
		if t == reflect.TypeFor[[]healthCheck]() {
			f.perCheck, t = true, t.Elem()
		}
		if t.Kind() == reflect.Struct {
			if field, ok := t.FieldByName(name); ok && field.IsExported() && !field.Anonymous && len(field.Index) == 1 {
				t = field.Type
				continue
			}
		}
		return fmt.Errorf("selector %q is not valid", s)
	}
	return nil
}

// matchRow evaluates the filter. With perCheck an entry matches if it does with one of its checks.
func (f *filter) matchRow(row any) (matches bool, err error) {
	entry, ok := row.(serviceEntry)
	if !ok || !f.perCheck {
		return f.evaluate(row)
	}
	for _, c := range entry.Checks {
		if matches, err = f.evaluate(entryWithCheck{entry.Node, entry.Service, c}); matches || err != nil {
			break
		}
	}
	return matches, err
}

func (f *filter) evaluate(row any) (matches bool, err error) {
	defer func() { // go-bexpr uses reflection with the operators that the client chose
		if p := recover(); p != nil {
			err = fmt.Errorf("an operator does not fit its field: %v", p)
		}
	}()
	matches, err = f.evaluator.Evaluate(row)
	if err != nil && strings.Contains(err.Error(), "error finding value") { // this row lacks a key or an element
		return false, nil
	}
	return matches, err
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

// matchesTags tells whether a service has every ?tag.
func (r *request) matchesTags(s *catalog.Service) bool {
	for _, want := range r.params["tag"] {
		if want != "" && !slices.ContainsFunc(s.Tags, func(tag string) bool { return strings.EqualFold(tag, want) }) {
			return false
		}
	}
	return true
}

// selectInstances shows the instances that match ?tag, ?node-meta and ?filter.
func selectInstances[T any](r *request, v *view, show func(*instance) T) ([]T, error) {
	var rows []T
	for _, in := range v.instances {
		if r.matchesTags(&in.service) && r.matchesNode(v.nodeOf(in)) {
			rows = append(rows, show(in))
		}
	}
	return filterRows(r, rows)
}
