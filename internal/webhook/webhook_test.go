package webhook_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/webhook"
)

func TestHeadersOfAFileOverrideAllOthers(t *testing.T) {
	var got *http.Request
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = r
		w.Header().Set("Retry-After", "7")
		http.Error(w, r.RequestURI, http.StatusTooManyRequests)
	}))
	defer server.Close()
	url, err := webhook.ParseURL("@" + clitest.WriteFile(t, strings.Replace(server.URL, "//", "//u:hush@", 1)+"/hush\n"))
	if err != nil {
		t.Fatal(err)
	}
	header, err := webhook.ReadHeaders(clitest.WriteFile(t, clitest.AsPowerShellSaves("# a comment\n\nauthorization:\tBearer a:b \nPriority: max\nHost: alerts.example\n")))
	if err != nil {
		t.Fatal(err)
	}
	err = (&webhook.Target{URL: url, Header: header, Transport: http.DefaultTransport}).Post(t.Context(), http.Header{"Priority": {"low"}, "Title": {"t"}}, nil)
	if refusal, ok := errors.AsType[*webhook.Refusal](err); !ok || refusal.Permanent() || refusal.RetryAfter != 7*time.Second || strings.Contains(err.Error(), "hush") {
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
		"A: hush\x01":          "line 1",
		"A: hush\x00":          "a NUL byte",
		"content-length: 1":    "sets Content-Length itself",
		"# Authorization:hush": "no header",
	} {
		_, err := webhook.ReadHeaders(clitest.WriteFile(t, text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestARefusalHasTheReasonAndNoSecret(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		echo := []string{"channel_is_archived\n\x1b", strings.ReplaceAll(r.RequestURI, "/", "%2F"), password, r.Header.Get("Authorization"), strings.ToUpper(r.Header.Get("Key"))}
		http.Error(w, strings.Join(echo, " ")+strings.Repeat(" and so on", 1000), http.StatusGone)
	}))
	defer server.Close()
	url, _ := webhook.ParseURL(strings.Replace(server.URL, "//", "//u:hush1@", 1) + "/hush2?k=hush3")
	err := (&webhook.Target{URL: url, Header: http.Header{"Key": {"hush4"}}, Transport: http.DefaultTransport}).Post(t.Context(), nil, nil)
	if text := err.Error(); !strings.Contains(text, "410 Gone: channel_is_archived \ufffd %***?***=*** *** Basic ***== *** and") || len(text) > 300 {
		t.Error(text)
	}
}
