package notify

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/incident"
)

func TestDisarm(t *testing.T) {
	for text, want := range map[string]string{
		"@HERE, @Channel: @aLL. @EveryOne": "@|HERE, @|Channel: @|aLL. @|EveryOne",
		"x@everyoneelse _@all_ @@all":      "x@|everyoneelse _@|all_ @@|all",
		"web@allegro ops@channel4.example": "web@allegro ops@channel4.example",
	} {
		if got := strings.ReplaceAll(disarm(text), "\u2060", "|"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// mailbag is a Mailer that keeps what it gets.
type mailbag struct{ strings.Builder }

func (*mailbag) Host() string { return "mail.example" }

func (b *mailbag) Send(_ context.Context, subject, body string) error {
	b.WriteString(subject + "\n" + body)
	return nil
}

func TestNoFormatCarriesAMention(t *testing.T) {
	armed := regexp.MustCompile(`(?i)@(here|channel|all|everyone)`)
	test := func(w *world) {
		mail := new(mailbag)
		w.Receiver.Mailer = mail
		w.register("@Here")
		w.change(incident.Absent, incident.Failed, incident.Details{Quote: "@CHANNEL @All @eVeryone"}, "@Here")
		w.take(soon)

		text := strings.Join(w.mock.Take(), "") + mail.String() + w.mock.Annotation("RollcallInstanceDied @Here default warning", "summary")
		w.checkContains(text, "@\u2060Here", "@\u2060CHANNEL @\u2060All @\u2060eVeryone")
		if armed.MatchString(text) {
			w.Errorf("got a mention in %q, want none", text)
		}
	}

	for _, format := range []Format{Slack, Ntfy, Webhook, Email, Alertmanager} {
		t.Run(string(format), func(t *testing.T) { inWorld(t, format, test) })
	}
	for _, vendor := range append([]string{"pagerduty"}, chats...) {
		t.Run(vendor, func(t *testing.T) { withVendor(t, vendor, test) })
	}
}
