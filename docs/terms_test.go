package docs_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/docs"
)

// terms maps words that the documents avoid to the field's own terms. Released names, such
// as the JSON field judge, keep these words and stand in code spans.
var terms = []struct {
	avoid *regexp.Regexp
	use   string
}{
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
