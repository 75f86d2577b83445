package notify

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/notify/notifytest"
)

var chats = []string{"discord", "teams", "telegram"}

func withVendor(t *testing.T, vendor string, test func(w *world)) {
	t.Helper()
	inWorld(t, Webhook, func(w *world) {
		template, err := ReadTemplate(vendor)
		if err != nil {
			w.Fatal(err)
		}
		template.To, template.Secret = notifytest.ChatID, notifytest.RoutingKey
		w.mock = notifytest.New(w.T, vendor)
		w.Receiver.Template, w.Receiver.Target.Transport = template, w.mock
		test(w)
	})
}

func TestChatsAcceptAnyNumberOfAlerts(t *testing.T) {
	const hostile = "@everyone <b>\"x\"</b> ``` [a](http://e.example) {{DATE(1)}} {{{DATE(1)}} ${secret} \\ Zürich 日本語 😀"
	for _, vendor := range chats {
		for n, dashboard := range map[int]Dashboard{1: "", 20: "https://r.example/", 1000: Dashboard("https://r.example/" + strings.Repeat("x", 480) + "/")} {
			withVendor(t, vendor, func(w *world) {
				w.Receiver.Dashboard, w.Receiver.Labels = dashboard, map[string]string{"site": "`<Zürich>` " + strings.Repeat("x", 110)}
				ids := numbered("s%03d-1", n)
				w.register(ids...)
				w.change(incident.Absent, incident.Failed, incident.Details{Quote: hostile + strings.Repeat("<", 200)}, ids...)
				w.take(soon)
				text := strings.Join(w.mock.Take(), "")
				w.checkContains(text, append(numbered("s%03d", min(n, 200)), string(dashboard))...)
				if n < 1000 {
					w.checkContains(text, `<b>"x"</b>`, `${secret} \ Zürich 日本語 😀`)
				}
			})
		}
	}
}

func TestChatsSendGoodNewsQuietly(t *testing.T) {
	for _, vendor := range []string{"discord", "telegram"} {
		withVendor(t, vendor, func(w *world) {
			w.Receiver.Resolved = ResolvedQuiet
			w.register("lone")
			w.crash("lone")
			w.expect(soon, "rollcall warning: instance lone is dead")
			w.register("lone")
			w.expect(soon, "instance lone is up again [quiet]")
		})
	}
}

func TestAPagerGetsAnOutageAsAnAlertOfItsOwn(t *testing.T) {
	withVendor(t, "pagerduty", func(w *world) {
		w.Receiver.Dashboard = "https://r.example/"
		w.register("web-1", "web-2")
		w.change(incident.Absent, incident.Failed, incident.Details{Quote: "日本語 @here http://e.example"}, "web-1")
		w.checkContains(w.expect(time.Minute, "web is degraded [warning]"), "日本語 @\u2060here http:\u2060//e.example")
		w.crash("web-2")
		w.expect(time.Minute, "web is down [critical]")
		w.restart()
		w.register("web-1")
		w.expect(time.Minute, "resolved: web is down [critical]")
		w.register("web-2")
		w.expect(time.Minute, "resolved: web is degraded [warning]")
	})
}

func TestAPagerGetsOneAlertForAnOutageWithoutAFailure(t *testing.T) {
	for resolved, want := range map[Resolved][]string{ResolvedSend: {"resolved: web is down [critical]"}, ResolvedOff: nil} {
		withVendor(t, "pagerduty", func(w *world) {
			w.Receiver.Resolved = resolved
			w.expectSubject(wire.SubjectService, "web", 1)
			w.expect(time.Minute, "web is down [critical]")
			w.register("web-1")
			w.expect(time.Minute, want...)
			if err := w.Receiver.SendTest(w.Context(), "hello"); err != nil {
				w.Fatal(err)
			}
			w.expect(0, "test message [critical]", "resolved: rollcall: test message [critical]")
		})
	}
}

func TestAPagerHearsOfALostMajority(t *testing.T) {
	withVendor(t, "pagerduty", func(w *world) {
		w.sender.RaiseFor(NoMajority, "n1", "no leader")
		w.expect(soon, "n1 has lost the majority [critical]")
		w.sender.Resolve(NoMajority, "fine")
		w.expect(soon, "resolved: n1 has lost the majority [critical]")
	})
}

// flaky refuses every third request, and quotes it.
type flaky struct {
	*notifytest.Receiver
	n int
}

func (f *flaky) RoundTrip(req *http.Request) (*http.Response, error) {
	if f.n++; f.n%3 == 0 {
		return &http.Response{StatusCode: http.StatusTooManyRequests, Body: io.NopCloser(strings.NewReader("slow down, " + notifytest.RoutingKey))}, nil
	}
	return f.Receiver.RoundTrip(req)
}

func TestAPagerLosesAndRepeatsNothingAfterPartialFailures(t *testing.T) {
	withVendor(t, "pagerduty", func(w *world) {
		w.Receiver.Filter.Critical, w.Receiver.Target.Transport = true, &flaky{Receiver: w.mock}
		ids := numbered("lone%02d", 20)
		w.register(ids...)
		w.crash(ids...)
		w.take(40 * time.Second)
		if n := len(w.mock.Pages()); n == 0 || n == len(ids) {
			t.Fatalf("%d pages, want some", n)
		}
		w.register(ids...)
		w.take(time.Hour)
		if log := w.log.String(); w.mock.Attempts != 40 || len(w.mock.Messages) != 40 || len(w.mock.Pages()) > 0 || strings.Contains(log, notifytest.RoutingKey) || !strings.Contains(log, "slow down") {
			t.Errorf("%d events, open: %q\n%s", w.mock.Attempts, w.mock.Pages(), log)
		}
	})
}

func TestAPagerResolvesAnOutageThatASilencedOneHasReplaced(t *testing.T) {
	withVendor(t, "pagerduty", func(w *world) {
		w.Receiver.Filter.Critical = true
		w.register("web-1", "web-2")
		w.crash("web-1", "web-2")
		w.expect(time.Minute, "web is down [critical]")
		w.mock.Respond(http.StatusBadGateway, "")
		w.register("web-1")
		w.take(time.Minute)
		w.silence("web", time.Hour)
		w.crash("web-1")
		w.take(time.Minute)
		w.mock.Respond(0, "")
		w.take(2 * time.Minute)
		w.register("web-1", "web-2")
		w.expect(15*time.Minute, "resolved: web is down [critical]")
	})
}

func TestAnOutageOvertakesAThousandWarningsOnAPager(t *testing.T) {
	withVendor(t, "pagerduty", func(w *world) {
		ids := numbered("s%03d-1", 1000)
		w.register(slices.Concat(ids, numbered("s%03d-2", 1000))...)
		w.take(time.Minute)
		w.crash(ids...)
		w.take(time.Minute)
		w.expectSubject(wire.SubjectService, "db", 1)
		w.take(45 * time.Second)
		w.checkContains(fmt.Sprint(w.mock.Pages()), "db is down [critical]")
		if w.take(10 * time.Minute); len(w.mock.Pages()) != 1001 || w.mock.Attempts != 1001 {
			t.Errorf("%d pages from %d events", len(w.mock.Pages()), w.mock.Attempts)
		}
		w.register(append(ids, "db-1")...)
		w.take(time.Minute)
		w.restart()
		if w.take(12 * time.Minute); len(w.mock.Pages()) > 0 {
			t.Errorf("%d pages stay open", len(w.mock.Pages()))
		}
	})
}

func FuzzTemplate(f *testing.F) {
	f.Add(`{"a": ["${text|html}", {"$if": "quiet", "then": 1e400}], "b": "${title"}`, `"\`)
	f.Add(`{"a": {"$if": "link", "else": "${title|code} ${text}"}}`, "\xff${text}")
	f.Add(``, "")
	f.Fuzz(func(t *testing.T, source, text string) {
		r := Receiver{Template: &Template{Uses: map[string]bool{}}}
		if offset, err := r.Template.parse([]byte(source)); offset > len(source) {
			t.Errorf("%v at %d", err, offset)
		} else if err == nil && !json.Valid(r.templateRequest(message{title: text, lines: []string{text}}, text, text).body) {
			t.Error("the body is no JSON")
		}
	})
}
