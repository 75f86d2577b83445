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
		"webhook=http://a,template=https://a/hush":                     "want discord, teams",
		"webhook=http://a,template=telegram":                           "chat id",
		"webhook=http://a,template=pagerduty":                          "secret=@FILE",
		"webhook=http://a,template=pagerduty,secret=hush,remind=1h":    "no reminders",
		"webhook=http://a,template=teams,resolved=quiet":               "no quiet messages",
		"webhook=http://a,template=discord,max-text=5000":              "from 200 to 3500",
		"webhook=http://a,secret=hush":                                 "only for a template",
		"email=smtp://u:hush@a,from=a@b,to=c@d,helo=a b":               "helo: want a host name",
		"discord=https://a/hush":                                       "discord is a template, not a format: write webhook=URL,template=discord, or in the file",
		`{teams: "https://a/hush"}`:                                    "in the file webhook: URL and template: teams",
		"Telegram=https://a/hush":                                      "webhook=URL,template=telegram,to=CHAT_ID",
		"pagerduty=hush":                                               "webhook=URL,template=pagerduty,secret=@FILE",
		"slack=http://a,service=web,hush":                              "as in service=a,service=b",
		`{slack: "http://a/hush", kind: "job, lock"}`:                  "write a list such as kind: [a, b]",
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

func TestMistakesInTemplatesSayWhere(t *testing.T) {
	for template, want := range map[string]string{
		"{\n\"text\": ${text}}":                    "line 2: invalid character '$'",
		"{\n\n\"text\": \"${txt}\"}":               "line 3: ${txt}: want",
		`{"text": "${text|md}"}`:                   "line 1: ${text|md}: want",
		`{"text": "${text"}`:                       "line 1: ${text: want",
		"[{\"$if\":\n\"silent\", \"then\": 1}]":    `line 2: "silent": want`,
		"[{\"$if\": \"quiet\",\n\"than\": 1}]":     `line 2: "than": want`,
		`[{"$if": "quiet", "then": "${nothing}"}]`: "${nothing}",
	} {
		if _, errOut := checkFile(t, exit.Usage, "notify: webhook=https://a.example,template=@"+clitest.WriteFile(t, template)); !strings.Contains(errOut, want) {
			t.Errorf("%s: want %q, got %s", template, want, errOut)
		}
	}
}

func TestATemplateGetsItsValuesAndKeepsItsSecret(t *testing.T) {
	posts := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		posts <- string(body)
		http.Error(w, string(body), http.StatusBadRequest)
	}))
	defer server.Close()
	template := clitest.WriteFile(t, `{"auth": "${secret}", "chat": "${to}", "id": 12345678901234567890, "quiet": {"$if": "quiet", "then": true}, "text": "${title}!"}`)
	receiver := "webhook=" + server.URL + `,label=a="b",to=-7,template=@` + template + ",secret="
	out, errOut := rollcall.Run(t, exit.Failed, "server", "--test-notify", "--notify", receiver+"@"+clitest.WriteFile(t, "hush\n"))
	if post := <-posts; post != `{"auth":"hush","chat":"-7","id":12345678901234567890,"text":"rollcall a=\"b\": test message!"}` || strings.Contains(out+errOut, "hush") {
		t.Errorf("%s%s%s", out, errOut, post)
	}
	if out, errOut := checkFile(t, 0, "notify: "+receiver+"hush"); strings.Contains(out+errOut, "hush") {
		t.Error(out, errOut)
	}
}

func TestAReceiverThatCanHearNothingIsRefused(t *testing.T) {
	for filter, want := range map[string]string{
		`service: "postgres, redis"`:          "service=postgres, redis matches nothing: a value is one exact name; for several, write a list",
		`service: "[a;b]"`:                    "if it is a device's, add kind=instance",
		`service: ["*-db", "web-*"]`:          "service=*-db matches nothing",
		`id: "web-*", kind: instance`:         "id=web-* matches nothing",
		`id: "a@b,c@d"`:                       "id=a@b,c@d matches nothing",
		`id: ".."`:                            "id=.. matches nothing",
		`namespace: "a b"`:                    "namespace=a b matches nothing",
		`machine: "db1 slack=https://a/hush"`: "machine=(hidden) matches nothing",
		`kind: node, namespace: shop`:         "kind=node matches nothing together with this namespace",
		`kind: [machine, node], service: web`: "kind=machine matches nothing",
		`tag: "a\tb"`:                         "matches nothing",
		"tag: " + strings.Repeat("ü", 33):     "ü matches nothing",
	} {
		for _, errOut := range checkFilter(t, filter, exit.Usage, exit.Failed) {
			if _, reason, _ := strings.Cut(errOut, "can hear nothing"); !strings.Contains(reason, want) {
				t.Errorf("%s: got %s, want %q", filter, errOut, want)
			}
		}
	}
}

func TestAFilterThatMayMatchIsAtMostAWarning(t *testing.T) {
	for filter, want := range map[string]string{
		`service: ["web-*", db]`:                      "service=web-* matches nothing",
		`service: ["web-*", "Hall 3, north"]`:         "service=Hall 3, north is unlikely to match",
		`kind: [node, service], service: web`:         "kind=node matches nothing together with this service",
		`tag: "a, b"`:                                 "tag=a, b is unlikely to match",
		`service: postgres redis`:                     "service=postgres redis matches only devices",
		`service: "hall, north", kind: instance`:      "service=hall, north matches only devices",
		`id: valve 7`:                                 "",
		`tag: "a,b"`:                                  "",
		`kind: node, namespace: [shop, default]`:      "",
		`service: [a, b], id: "a@b", tag: "Zürich 1"`: "",
	} {
		for _, errOut := range checkFilter(t, filter, exit.Done, exit.Done) {
			if !strings.Contains(errOut, want) || want == "" && strings.Contains(errOut, "match") {
				t.Errorf("%s: got %s, want %q", filter, errOut, want)
			}
		}
	}
}

// checkFilter runs --check-config and --test-notify for a receiver with a filter, and returns the errors of each.
func checkFilter(t *testing.T, filter string, checkCode, testCode int) [2]string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()

	config := `notify: {slack: "` + server.URL + `", ` + filter + "}"
	_, checked := checkFile(t, checkCode, config)
	_, tested := rollcall.Run(t, testCode, "server", "--config", clitest.WriteFile(t, config), "--test-notify")
	return [2]string{checked, tested}
}

func TestAPingThatHealthchecksDropsIsAFailure(t *testing.T) {
	for body, want := range map[string]string{
		"OK":                  "",
		"Created":             "",
		"OK (not found)":      "200 OK: not found; the ping was dropped",
		"OK (rate limited)\n": "200 OK (rate limited), and dropped the ping",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(body)) }))
		t.Cleanup(server.Close)

		code := exit.Failed
		if want == "" {
			code = exit.Done
		}
		if _, errOut := rollcall.Run(t, code, "server", "--test-notify", "--notify", "ping="+server.URL); !strings.Contains(errOut, want) {
			t.Errorf("%q: got %s, want %q", body, errOut, want)
		}
	}
}
