package servicefile

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
)

var update = flag.Bool("update", false, "rewrite testdata/forms.golden")

func readForms(t testing.TB) []txtar.File {
	archive, err := txtar.ParseFile("testdata/forms.txtar")
	if err != nil {
		t.Fatal(err)
	}
	return archive.Files
}

func TestFormsOfConsulsFiles(t *testing.T) {
	var c Contents
	for _, form := range readForms(t) {
		if err := c.addFile(form.Name, form.Data); err != nil {
			t.Error(err)
		}
	}
	lines := c.Warnings
	for _, s := range c.Services {
		lines = append(lines, s.Place+" "+string(s.Body))
	}
	got := strings.Join(lines, "\n") + "\n"
	if *update {
		if err := os.WriteFile("testdata/forms.golden", []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile("testdata/forms.golden"); got != string(want) {
		t.Errorf("differs from forms.golden (%v):\n%s", err, got)
	}
}

func TestJSONThatIsNotUTF8GetsAWarning(t *testing.T) {
	for city, want := range map[string]string{
		"Zürich":    "",
		"Z\xfcrich": "f.json is not UTF-8, so some characters are lost: save the file as UTF-8",
	} {
		var c Contents
		if err := c.addFile("f.json", []byte(`{"service": {"name": "web", "tags": ["`+city+`"]}}`)); err != nil {
			t.Fatal(err)
		}

		if got := strings.Join(c.Warnings, "\n"); got != want {
			t.Errorf("%q: got the warnings %q, want %q", city, got, want)
		}
	}
}

func TestAVariableInAHeaderGetsAWarning(t *testing.T) {
	const file = `
services:
  - name: web
    meta: {header: "${NOT_A_HEADER}"}
    check: {header: {Authorization: ["Bearer ${PRIVATE}"], X-Price: ["$5"]}}
    checks:
      - Header: {X-Key: "${PRIVATE}"}
checks:
  - header: {X-Node: [a, "${PRIVATE}"]}
`
	var c Contents
	if err := c.addFile("f.yaml", []byte(file)); err != nil {
		t.Fatal(err)
	}

	const advice = " has ${…}, which is sent as it is written: for a secret, use bearer_token_file or header_files"
	want := []string{`f.yaml:5: the header "Authorization"` + advice, `f.yaml:7: the header "X-Key"` + advice, `f.yaml:9: the header "X-Node"` + advice}
	if !slices.Equal(c.Warnings, want) {
		t.Errorf("got the warnings %q, want %q", c.Warnings, want)
	}
	if got := string(c.Services[0].Body); !strings.Contains(got, "Bearer ${PRIVATE}") {
		t.Errorf("got %s, want the header as it is written", got)
	}
}

func TestMalformedFilesGetTheirLine(t *testing.T) {
	for content, want := range map[string]string{
		"server = true\nservics {}":           `f.hcl:2: unknown key "servics"`,
		`{"name": "a", "port": 80}`:           `f.json:1: unknown key "name"`,
		"\nencrypt = secret":                  "f.hcl:2: want a value after =",
		`encrypt "secret"`:                    "f.hcl:1: after a key, expected",
		"service = # cut\n":                   "f.hcl:1: want a value after =",
		"service { check { ttl = } } }":       "f.hcl:1: want a value after =",
		"\nservice {\ncheck {}\n":             "f.hcl:2: this { is never closed",
		"service { tags = [ } }":              "f.hcl:1: unexpected }",
		"\nservice { name = \"a }":            "f.hcl:2: literal not terminated",
		"\nports = 99999999999999999999":      "f.hcl:2: invalid number",
		`encrypt = "secret\777"`:              "f.hcl:1: invalid number or escape",
		"{\"service\": {}\n\"ui\": true}":     "f.json:2: invalid character",
		"ui = " + strings.Repeat("[", 50_000): "f.hcl:1: want at most 64 levels",
		strings.Repeat("ui ", 1000) + "{}":    "f.hcl:1: want at most 64 levels",
		strings.Repeat("[", 50_000):           "f.json:1: invalid character '[' exceeded max depth",
		strings.Repeat("ui = 1\n", 1001):      "f.hcl:1: want at most 1000 keys",
		strings.Repeat("check {}", 10_001):    "f.hcl:1: want at most 1000 keys in a block, and 10000 items",
	} {
		err := new(Contents).addFile(want[:strings.IndexAny(want, ": ")], []byte(content))
		if err == nil || !strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%.40q: got %v, want %s", content, err, want)
		}
	}
}
