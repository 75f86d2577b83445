package server

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestMistakesInReceiversQuoteNoSecret(t *testing.T) {
	for text, want := range map[string]string{
		"https://a.example/hush?x=y":                                   "want exactly one of slack",
		"slack=a.example/hush":                                         "want a URL",
		"slack=@https://a.example/hush":                                "want a URL",
		"slack=https://a.example/a,hush":                               "belongs in a file",
		"slack=https://a.example/hush,servce=web":                      `slack takes no key "servce"`,
		"slack=https://a.example/hush,cause=dead":                      "cause: want one of died",
		"slack=https://a.example/hush,remind=1s":                       "remind: want a duration from 1m",
		"slack=@no/such.url":                                           "no/such.url",
		"[slack=http://a/hush, slack=http://b/hush]":                   "receiver 2: another receiver is named slack",
		"email=smtp://u:hush@a.example":                                "want a sender",
		"email=smtp://u:hush/x@a.example,from=a@b,to=c@d":              "percent-encode",
		"email=smtp+plain://u:hush@a,from=a@b,to=c@d":                  "unencrypted",
		`{email: "smtp://u:hush@a", from: a@b, to: "c@d\r\nBcc: e@f"}`: "mail address",
		`{ntfy: "https://a.example/hush", label: {a: b}}`:              "want a list of receivers",
		`{ntfy: "https://a.example/hush", tag: []}`:                    "want a list of receivers",
	} {
		if out, errOut := checkFile(t, exit.Usage, "notify: "+text); !strings.Contains(errOut, want) || strings.Contains(out+errOut, "hush") {
			t.Errorf("%s: want %q, got %s", text, want, errOut)
		}
	}
}

func TestTestNotifyTriesEveryReceiver(t *testing.T) {
	posts := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.URL.Path == "/gone" {
			http.Error(w, "channel_is_archived", http.StatusGone)
		} else {
			posts <- r.URL.Path + " " + r.Header.Get("Authorization") + " " + string(body)
		}
	}))
	defer server.Close()
	config := clitest.WriteFile(t, strings.NewReplacer("URL", server.URL, "HEADERS", clitest.WriteFile(t, "Authorization: Bearer x")).Replace(`
notify:
  - slack=URL/gone
  - name: ops
    webhook: URL/a,b
    header_file: 'HEADERS'
    label: ["site=Bern, CH"]
    remind: 0
`))
	out, errOut := rollcall.Run(t, exit.Failed, "server", "--config", config, "--test-notify")
	if post := <-posts; !strings.Contains(errOut, "410 Gone: channel_is_archived") || !strings.HasPrefix(out, "ops: ") ||
		!strings.HasPrefix(post, `/a,b Bearer x {"type":"notice","title":"rollcall site=Bern, CH: test message"`) {
		t.Errorf("%s%s%s", out, errOut, post)
	}

	t.Setenv("ROLLCALL_NOTIFY", "ntfy=@"+clitest.WriteFile(t, server.URL+"/topic\n")+"; ping="+server.URL+"/ping\n")
	rollcall.Run(t, exit.Done, "dev", "--test-notify")
	if first, second := <-posts, <-posts; !strings.HasPrefix(first, "/topic  This is a test") || second != "/ping  " {
		t.Errorf("%q %q", first, second)
	}
}
