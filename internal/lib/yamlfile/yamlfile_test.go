package yamlfile

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// show writes a tree in one line, with _ for null.
func show(n *yaml.Node) string {
	var parts []string
	for _, child := range n.Content {
		parts = append(parts, show(child))
	}

	switch {
	case n.Kind == yaml.MappingNode:
		return "{" + strings.Join(parts, " ") + "}"
	case n.Kind == yaml.SequenceNode:
		return "[" + strings.Join(parts, " ") + "]"
	case IsNull(n):
		return "_"
	}
	return n.Value
}

var trees = map[string]string{
	"---\n---\n":                                      "_",
	"# nothing\n":                                     "",
	"---\na: 1\n---\n...\n---\nb: 2\n---\n":           "{a 1}{b 2}",
	"a: [~, null, NULL, 'null', !!str null]\nb:":      "{a [_ _ _ null null] b _}",
	"a: &l [1, 2]\nb: *l":                             "{a [1 2] b [1 2]}",
	"x-a: &a {k: 1, l: 1}\nb: {l: ~, <<: *a}":         "{b {k 1 l _}}",
	"a: {<<: [{k: 1}, {k: 2, l: 2, <<: {m: 3}}]}":     "{a {k 1 m 3 l 2}}",
	"a: {<<: {k: 1, k: 2}, l: 1, l: 2}":               "{a {k 1 k 2 l 1 l 2}}",
	"a: {'<<': 1, x-b: 2}":                            "{a {<< 1 x-b 2}}",
	"X-unused: &loop [*loop]\n---\nx-k: &k b\n*k : 1": "{}{b 1}",
}

func TestTreesHaveNoAliases(t *testing.T) {
	for text, want := range trees {
		documents, err := Parse([]byte(text))
		got := ""
		for _, document := range documents {
			got += show(document.Root)
		}
		if err != nil || got != want {
			t.Errorf("%q: got %s, %v; want %s", text, got, err, want)
		}
	}
}

var mistakes = map[string]string{
	"a: @hush":                          `line 1: put the value in quotes, as in "@..."`,
	"a:\n- b: 1\n  c: [d, @hush]\ne: 1": `line 3: put the value in quotes, as in "@..."`,
	"a: 1\nb: */5 * * * *":              `line 2: put the value in quotes, as in "*..."`,
	"a: 1\nb: *hush\nc: 1":              "line 2: an alias has no anchor",
	"a:\n\tb: hush":                     "line 2: indent with spaces",
	"a:\n  b: 1\n\n\tc: hush\nd: 1":     "line 4: indent with spaces",
	"a:\n\t- @hush":                     "line 2: indent with spaces",
	"a: \"hush\nb: 1\nc: 1":             "line 1: found unexpected end of stream",
	"a: 1\nb:\n  c: 1\n  d: 1\n e: 1":   "line 5: did not find expected key",
	"a: 1\nb: hush: hush":               "line 2: mapping values are not allowed in this context: check the indentation",
	`a: "C:\Users\hush"`:                "line 1: unknown escape sequence",
	"a: 1\n# caf\xe9\nb: 1":             "line 2: unknown text encoding",
	"a: 1\nb: \x01\nc: 1":               "line 2: control characters",
	"a: 1\nb: {{ hush }}":               "line 2: a key is a block or a list",
	"a:\n  <<: hush":                    "line 2: <<: want an alias",
	"\na: &a [*a]":                      "line 2: want at most 100 levels",
	"```yaml\na: 1":                     "line 1: remove the ```",
	"a:\u00a0hush\nb: 1":                "line 1: replace the no-break space",
	"a: &a {<<: *a}":                    "line 1: want at most 100 levels",
}

func TestMistakesHaveALineAndNoValue(t *testing.T) {
	for text, want := range mistakes {
		if _, err := Parse([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestAliasesAreBounded(t *testing.T) {
	for _, form := range []string{"[%s]", "{<<: [%s]}"} {
		text := "x-0: &a0 {}\n"
		for i := range 20 {
			text += fmt.Sprintf("x-%d: &a%[1]d %s\n", i+1, fmt.Sprintf(form, strings.Repeat(fmt.Sprintf("*a%d,", i), 10)))
		}
		if _, err := Parse([]byte(text + "a: *a20")); err == nil || !strings.HasPrefix(err.Error(), "line 22: the aliases make this file too large") {
			t.Errorf("%s: got %v", form, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, examples := range []map[string]string{trees, mistakes} {
		for text := range examples {
			f.Add(text)
		}
	}

	f.Fuzz(func(t *testing.T, text string) {
		documents, err := Parse([]byte(text))
		if e, ok := errors.AsType[*Error](err); err != nil && (!ok || e.Line < 1 || strings.Contains(e.Text, "<nil>")) {
			t.Fatalf("got the error %v", err)
		}

		seen := map[*yaml.Node]bool{}
		var check func(*yaml.Node)
		check = func(n *yaml.Node) {
			if n.Kind == yaml.AliasNode || seen[n] {
				t.Fatalf("line %d has an alias or a shared node", n.Line)
			}
			seen[n] = true
			for _, child := range n.Content {
				check(child)
			}
		}
		for _, document := range documents {
			check(document.Root)
		}
	})
}
