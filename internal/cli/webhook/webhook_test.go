package webhook

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/cli/clitest"
)

func TestHeadersOfAFileOverrideAllOthers(t *testing.T) {
	var got *http.Request
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = r
		w.Header().Set("Retry-After", "7")
		http.Error(w, r.RequestURI, http.StatusTooManyRequests)
	}))
	defer server.Close()
	url, err := ParseURL("@" + clitest.WriteFile(t, strings.Replace(server.URL, "//", "//u:hush@", 1)+"/hush\n"))
	if err != nil {
		t.Fatal(err)
	}
	header, err := ReadHeaders(clitest.WriteFile(t, clitest.AsPowerShellSaves("# a comment\n\nauthorization:\tBearer a:b \nPriority: max\nHost: alerts.example\n")))
	if err != nil {
		t.Fatal(err)
	}
	err = (&Target{url, header, http.DefaultTransport}).Post(t.Context(), http.Header{"Priority": {"low"}, "Title": {"t"}}, nil)
	if refusal, ok := errors.AsType[*Refusal](err); !ok || refusal.Permanent() || refusal.RetryAfter != 7*time.Second || strings.Contains(err.Error(), "hush") {
		t.Fatalf("got %#v", err)
	}
	clitest.CheckLines(t, []string{got.Header.Get("Authorization"), got.Header.Get("Priority"), got.Header.Get("Title"), got.Host},
		"Bearer a:b", "max", "t", "alerts.example")
}

func TestErrorsInAHeaderFileQuoteNothing(t *testing.T) {
	for text, want := range map[string]string{
		"A: b\nBearer hush":    "line 2: want NAME: VALUE",
		"Bearer hush: x":       "line 1",
		"hush:":                "line 1",
		"A: hush\x00":          "line 1",
		"content-length: 1":    "sets Content-Length itself",
		"# Authorization:hush": "no header",
	} {
		_, err := ReadHeaders(clitest.WriteFile(t, text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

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
