package incidents

import (
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
)

func TestFileIsReadAsPeopleSaveIt(t *testing.T) {
	const text = "expectations:\n  - service: web\n    grace: &slow 2m\n  - {min: 0, service: api, tolerate: 2, grace: *slow}\n  - id: 007\n"
	want := []wire.Expectation{
		{Subject: wire.Subject{Kind: "service", Name: "web"}, Min: 1, GraceMS: 120_000},
		{Subject: wire.Subject{Kind: "service", Name: "api"}, Tolerate: 2, GraceMS: 120_000},
		{Subject: wire.Subject{Kind: "instance", Name: "007"}},
	}
	for _, saved := range []string{
		text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), clitest.AsPowerShellSaves(text), "---\n" + text + "---\n",
		"{\n\t\"expectations\": [\n\t\t" + `{"subject":{"kind":"service","name":"web"},"min":1,"grace_ms":120000},
		{"subject":{"kind":"service","name":"api"},"tolerate":2,"grace_ms":120000}, {"subject":{"kind":"instance","name":"007"}}]}`,
	} {
		if got, _, err := readFile("-", strings.NewReader(saved)); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %+v, %v", saved, got, err)
		}
	}
}

func TestBareServiceUnderSubjectNeedsOneInstance(t *testing.T) {
	got, _, err := readFile("-", strings.NewReader("expectations: [subject: {kind: service, name: web}]"))
	if err != nil || got[0].Min != 1 {
		t.Errorf("got %+v and %v, want a minimum of 1", got, err)
	}
}

func TestMistakesInAFileNameTheirLine(t *testing.T) {
	const head = "expectations:\n  - service: web\n"
	for text, want := range map[string]string{
		"":                                   `want the key "expectations"`,
		"expectations:\n":                    "line 1: want the key",
		"expectation: []\n":                  `line 1: unknown key "expectation"`,
		head + "    mni: 3\n":                `line 3: unknown key "mni"`,
		head + "    min: 2.5\n":              "line 3: min",
		head + "    grace: 120\n":            "line 3: grace",
		head + "    ttl: 120\n":              "line 3: ttl",
		head + "    ttl_ms: 2h\n":            "line 3: ttl_ms",
		head + "    tz: [a]\n":               "line 3: tz: want one",
		head + "    schedule: [a]\n":         "line 3: schedule: want one",
		head + "    schedule: */5 * * * *\n": "line 3: put the value in quotes",
		head + "    schedule: @daily\n":      "line 3: put the value in quotes",
		head + "    service: api\n":          "line 3: service is given twice",
		head + "    machine: db1\n":          "line 2: want exactly one",
		head + "  - min: 3\n":                "line 3: want exactly one",
		head + "  - machine: [a, b]\n":       "line 3: machine: want one name",
		head + "  - machine: null\n":         "line 3: machine: want one name",
		head + "    min:\n":                  `line 3: min "": want a whole number`,
		head + "    schedule:\n":             "line 3: schedule: want one",
		head + "  - job: a\n    service:\n":  "line 4: service: want one name",
		head + "  - [db1]\n":                 "line 3: want keys and values",
		head + "  - db1\n":                   "line 3: want keys and values",
		head + "\tmin: 3\n":                  "line ",
		head + "---\n" + head:                "line 3: a second document",
		head + "---\n---\n" + head:           "line 4: a second document",
		strings.Repeat(" ", 4<<20+1):         "is larger than",
	} {
		if _, _, err := readFile("-", strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80q: got %v, want %s", text, err, want)
		}
	}
}
