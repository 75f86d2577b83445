package webhook

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRetryAfterTakesSecondsOrADate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		date := func(d time.Duration) string { return time.Now().Add(d).UTC().Format(http.TimeFormat) }
		for value, want := range map[string]time.Duration{"90": 90 * time.Second, date(time.Minute): time.Minute, date(-time.Minute): 0, "-1": 0, "soon": 0} {
			if got := parseRetryAfter(value); got != want {
				t.Errorf("%q: %v, want %v", value, got, want)
			}
		}
	})
}

func FuzzParseHeaders(f *testing.F) {
	f.Add("Authorization: Bearer x\n# c\nA:b")
	f.Fuzz(func(t *testing.T, text string) {
		header, _ := parseHeaders(text)
		for name, values := range header {
			if strings.ContainsAny(name, " :\r\n") || strings.ContainsAny(strings.Join(values, ""), "\x00\r\n") {
				t.Errorf("%q: %q would break a request", name, values)
			}
		}
	})
}
