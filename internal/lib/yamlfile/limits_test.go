package yamlfile

import (
	"strings"
	"testing"
)

func TestDenseTextIsRefusedBeforeItIsParsed(t *testing.T) {
	for _, unit := range []string{"a,", "- ", "-\u2028", "? ", "a: ", "[", "{", "\n"} {
		text := []byte(strings.Repeat(unit, maxMarks+1))

		var err error
		allocations := testing.AllocsPerRun(1, func() { _, err = Parse(text) })
		if err == nil || !strings.Contains(err.Error(), "more than 200000 lines or separators") || allocations > 100 {
			t.Errorf("%q: got %v after %v allocations, want a refusal that names the limit after at most 100", unit, err, allocations)
		}
	}
}

func TestAFullNamespaceOfExpectationsFits(t *testing.T) {
	item := "  # " + strings.Repeat("-", 76) + "\n" +
		strings.Repeat("  # Owner: the payments team, see https://wiki.example.com/on-call\n", 5) +
		"  - job: nightly-export\n    schedule: 0,15,30,45 1,2,3 * * 1-5\n    tz: Europe/Berlin\n" +
		"    grace: 10m\n    max_duration: 2h\n    tolerate: 1\n    await_retry: true\n    tags:\n" +
		strings.Repeat("      - team-payments-eu-central-1\n", 32)
	text := "expectations:\n" + strings.Repeat(item, 2000)

	if err := checkDensity([]byte(text)); err != nil || len(text) > MaxExpectationsSize {
		t.Errorf("got %d bytes and %v, want at most %d and no error", len(text), err, MaxExpectationsSize)
	}
}
