package incidents

import (
	"strings"
	"testing"
)

func FuzzReadFile(f *testing.F) {
	f.Add("expectations:\n  - service: web\n    min: 3\n    grace: 2m\n  - &m {machine: db1}\n  - *m\n---\n")
	f.Add(`{"expectations":[{"ns":"default","subject":{"kind":"lock","name":"cron"},"grace_ms":1000}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		list, places, err := readFile("-", strings.NewReader(text))
		if len(list) != len(places) || err != nil && (list != nil || !strings.HasPrefix(err.Error(), "standard input")) {
			t.Fatalf("got %v at %v, and the error %v", list, places, err)
		}
		for _, x := range list {
			if x.Min < 0 || x.Tolerate < 0 || x.GraceMS < 0 {
				t.Fatalf("got %+v", x)
			}
		}
	})
}
