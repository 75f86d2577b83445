package manual_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/docs"
)

// A term is a word to avoid, with the field's own term for it.
type term struct {
	avoid *regexp.Regexp
	use   string
}

// terms applies to documents and messages. Released names, such as the JSON field judge,
// keep these words; in documents they stand in code spans.
var terms = []term{
	{regexp.MustCompile(`(?i)\b(un)?bur(y|ying|ie[sd]|ials?)\b`), "expire or expiry"},
	{regexp.MustCompile(`(?i)\bjudge[sd]?\b`), "the leader or the expiry loop"},
	{regexp.MustCompile(`(?i)\bfound(ing|ed|s)\b`), "bootstrap"},
	{regexp.MustCompile(`(?i)\b(patience|time-outs?)\b`), "timeout"},
	{regexp.MustCompile(`(?i)\bprocessors?\b`), "CPU"},
	{regexp.MustCompile(`(?i)\banew\b`), "again or start over"},
}

var linkTarget = regexp.MustCompile(`\]\([^)]*\)`)

// checkTerms returns a message for each avoided word in the prose of a page.
func checkTerms(p *page) []string {
	var mistakes []string
	for _, line := range p.prose {
		text := linkTarget.ReplaceAllString(line.text, "")
		for _, term := range terms {
			if word := term.avoid.FindString(text); word != "" {
				mistakes = append(mistakes, fmt.Sprintf("%s:%d: instead of %q write %s", p.path, line.line, word, term.use))
			}
		}
	}
	return mistakes
}

func TestDocumentsUseTheFieldsTerms(t *testing.T) {
	pages := maps.Clone(project(t).pages)
	pages["docs/openapi.yaml"] = parsePage("docs/openapi.yaml", descriptions(t, docs.OpenAPI))
	for _, name := range slices.Sorted(maps.Keys(pages)) {
		for _, mistake := range checkTerms(pages[name]) {
			t.Error(mistake)
		}
	}
}

func TestAvoidedWordsAreFoundOnlyInProse(t *testing.T) {
	markdown := "`--patience` [a](judge.go) found\n```\nburied\n```\nBuried leases"
	openAPI := "judge:\n  enum: [buried]\n  description: |\n    The `judge`\n    is the processor."
	got := append(checkTerms(parsePage("a.md", markdown)), checkTerms(parsePage("a.yaml", descriptions(t, []byte(openAPI))))...)
	want := []string{`a.md:5: instead of "Buried" write expire or expiry`, `a.yaml:5: instead of "processor" write CPU`}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// messageTerms applies to errors, log lines, help texts and other output.
var messageTerms = append([]term{
	{regexp.MustCompile(`(?i)\banswer(s|ed|ing)?\b`), "response or respond"},
	{regexp.MustCompile(`(?i)\bquestions?\b`), "request or query"},
	{regexp.MustCompile(`(?i)\bto found\b`), "bootstrap"},
	{regexp.MustCompile(`(?i)\b(go|goes|going) on\b`), "continue or resume"},
	{regexp.MustCompile(`(?i)\b(give[ns]?|giving|gave) back\b`), "release or nack"},
	{regexp.MustCompile(`(?i)\b((no|has|makes?) room|room for)\b`), "capacity or free space"},
	{regexp.MustCompile(`(?i)\bthat of\b`), "the noun"},
}, terms...)

// releasedText matches the released flags, columns and lines of standard output that have
// an avoided word. Scripts may depend on them.
var releasedText = regexp.MustCompile(`--patience\b|\bJUDGE\b|^gave back %s|the cluster goes on at revision|figures that are judged`)

// checkMessages returns a message for each avoided word in the string literals of a Go
// file. It skips literals without a space, which are names, and the tags of fields.
func checkMessages(t *testing.T, name string, source []byte) []string {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	var mistakes []string
	ast.Inspect(file, func(node ast.Node) bool {
		if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING && strings.Contains(literal.Value, " ") {
			text, err := strconv.Unquote(literal.Value)
			if err != nil {
				t.Fatal(err)
			}
			text = releasedText.ReplaceAllString(strings.ReplaceAll(text, "\n", " "), "")
			for _, term := range messageTerms {
				if word := term.avoid.FindString(text); word != "" {
					mistakes = append(mistakes, fmt.Sprintf("%s:%d: instead of %q write %s", name, positions.Position(literal.Pos()).Line, word, term.use))
				}
			}
		}
		_, isField := node.(*ast.Field)
		return !isField
	})
	return mistakes
}

// isProductSource reports whether users can see the messages of a file.
func isProductSource(name string) bool {
	if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || strings.Contains(name, "testdata/") {
		return false
	}
	within := func(dir string) bool { return strings.HasPrefix(name, dir+"/") }
	return !slices.ContainsFunc([]string{"internal/tools", "registry/sim"}, within)
}

func TestMessagesUseTheFieldsTerms(t *testing.T) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(project(t).paths)), func(name string) bool { return !isProductSource(name) })
	if !slices.Contains(names, "cmd/rollcall/main.go") {
		t.Fatal("cmd/rollcall/main.go is missing: was the source read?")
	}
	for _, name := range names {
		source, err := os.ReadFile(filepath.Join(checkout, name))
		if err != nil {
			t.Fatal(err)
		}
		for _, mistake := range checkMessages(t, name, source) {
			t.Error(mistake)
		}
	}
}

func TestAvoidedWordsAreFoundOnlyInMessages(t *testing.T) {
	source := `package a // no answer
		type answer struct{ Judge string 'json:"judge" cbor:"judge"' }
		var names = []string{"patience", "raise --patience", "not found", "a chat room"}
		var err = errors.New("no answer" + 'it was founded
			here')`
	got := checkMessages(t, "a.go", []byte(strings.ReplaceAll(source, "'", "`")))
	want := []string{`a.go:4: instead of "answer" write response or respond`, `a.go:4: instead of "founded" write bootstrap`}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// descriptions returns the summaries and descriptions of an OpenAPI document, each on its
// original lines.
func descriptions(t *testing.T, document []byte) string {
	t.Helper()
	var root yaml.Node
	if err := yaml.Unmarshal(document, &root); err != nil {
		t.Fatal(err)
	}
	lines := make([]string, strings.Count(string(document), "\n")+2)
	var visit func(*yaml.Node)
	visit = func(node *yaml.Node) {
		for i, child := range node.Content {
			visit(child)
			if node.Kind != yaml.MappingNode || i%2 == 0 || !slices.Contains([]string{"summary", "description"}, node.Content[i-1].Value) {
				continue
			}
			first := child.Line - 1
			if child.Style == yaml.LiteralStyle {
				first++
			}
			for n, line := range strings.Split(child.Value, "\n") {
				lines[first+n] += " " + line
			}
		}
	}
	visit(&root)
	return strings.Join(lines, "\n")
}
