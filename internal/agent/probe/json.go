package probe

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/theory/jsonpath/spec"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/lazyregexp"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// maxJSONDepth limits the nesting of a body, because the cost of a path with ".." grows with it.
const maxJSONDepth = 128

// document is a JSON body.
type document struct {
	root  any
	hide  func(string) string // masks the secrets of the check
	limit int                 // bytes of a value in an output
}

// evaluate returns why an expression does not hold, or "" if it does.
func (d document) evaluate(expression string) (reason string) {
	defer func() {
		if recover() != nil { // a server's response must not end the agent
			reason = "it cannot be evaluated"
		}
	}()

	filter, err := parseExpression(expression)
	if err != nil {
		return err.Error()
	}
	if filter.Eval(d.root, d.root) {
		return ""
	}
	return d.describeOperands(expression)
}

func (b responseBody) jsonFailures(p *catalog.Probe) (failures []string) {
	if len(p.BodyJSON) == 0 {
		return nil
	}

	root, err := b.decode()
	if err != nil {
		return []string{failure("body_json", b.hide(strings.Join(p.BodyJSON, ", ")), err.Error())}
	}

	d := document{root: root, hide: b.hide, limit: min(maxShownValue, cmp.Or(p.OutputMaxSize, maxShownValue))}
	for _, expression := range p.BodyJSON {
		if reason := d.evaluate(expression); reason != "" {
			failures = append(failures, failure("body_json", b.hide(expression), reason))
		}
	}
	return failures
}

// decode returns the body as a JSON document. Its error quotes no part of the body.
func (b responseBody) decode() (root any, err error) {
	if b.defect != "" {
		return nil, errors.New(b.defect)
	}

	text := strings.TrimPrefix(b.text, "\ufeff")
	if json.Unmarshal([]byte(text), &root) != nil {
		return nil, errors.New("the body is not JSON")
	}
	if isDeeperThan(root, maxJSONDepth) {
		return nil, fmt.Errorf("the body has more than %d levels", maxJSONDepth)
	}
	return root, nil
}

func isDeeperThan(value any, levels int) bool {
	switch value.(type) {
	case []any, map[string]any:
		children := spec.Wildcard().Select(value, nil)
		return levels == 0 || slices.ContainsFunc(children, func(child any) bool { return isDeeperThan(child, levels-1) })
	}
	return false
}

// operand finds the paths of an expression, whose parts the library does not export. It serves only
// the wording of a failure. Its groups are a function around the path, and the path. It also matches
// quoted texts, so that a $ in them counts as no path.
var operand = lazyregexp.New(`'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|(?:(\w+)\(\s*)?(\$(?:\.\.?[\w*[:^ascii:]]+|\[[^\[\]]*\])*)`)

// describeOperands says what the paths of a false expression lead to.
func (d document) describeOperands(expression string) string {
	var facts []string
	for _, at := range operand().FindAllStringSubmatchIndex(expression, -1) {
		if at[4] < 0 {
			continue
		}

		function := ""
		if at[2] >= 0 {
			function = expression[at[2]:at[3]]
		}
		isCompared := function != "" || isBesideComparison(expression[:at[0]], expression[at[1]:])

		fact := d.describeOperand(function, expression[at[4]:at[5]], isCompared)
		if fact != "" && !slices.Contains(facts, fact) {
			facts = append(facts, fact)
		}
	}
	return cmp.Or(strings.Join(facts, ", "), "it is false")
}

func isBesideComparison(before, after string) bool {
	before = strings.TrimSpace(before)
	after = strings.TrimSpace(after)
	return before != strings.TrimRight(before, "=<>") || after != strings.TrimLeft(after, "=!<>")
}

// describeOperand shows a value only if the expression compares it. A check that asks whether a
// token exists, or how long it is, must not publish the token.
func (d document) describeOperand(function, text string, isCompared bool) string {
	path, err := pathParser().Parse(text)
	if err != nil {
		return ""
	}

	nodes := path.Select(d.root)
	text = d.hide(text)
	switch {
	case path.Query().Singular() == nil || function == "count":
		return text + " selects " + words.Count(len(nodes), "value")
	case len(nodes) == 0:
		return text + " is missing"
	case !isCompared:
		return text + " exists"
	}

	if value, isText := nodes[0].(string); isText && (function == "length" || text == "$") { // $ is the whole body
		return text + " is a text of " + words.Count(utf8.RuneCountInString(value), "character")
	}
	return text + " is " + d.describeValue(nodes[0])
}

func (d document) describeValue(value any) string {
	switch value := value.(type) {
	case []any:
		return "a list of " + words.Count(len(value), "item")
	case map[string]any:
		return "an object with " + words.Count(len(value), "key")
	case string:
		return strconv.Quote(d.shorten(d.hide(value)))
	}

	encoded, _ := json.Marshal(value) // a number, a boolean or null
	return d.shorten(d.hide(string(encoded)))
}

func (d document) shorten(text string) string {
	if len(text) <= d.limit {
		return text
	}
	return strings.ToValidUTF8(text[:d.limit], "") + "…"
}
