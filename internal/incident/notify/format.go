package notify

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/webhook"
)

// Format is the protocol of a receiver.
type Format string

// The formats.
const (
	Alertmanager Format = "alertmanager"
	Slack        Format = "slack"
	Ntfy         Format = "ntfy"
	Webhook      Format = "webhook"
	Email        Format = "email"
)

// Endpoint returns the URL to post to. Its errors do not quote the URL.
func (f Format) Endpoint(given *url.URL) (*url.URL, error) {
	const alertsPath = "/api/v2/alerts"
	endpoint := *given
	path := strings.TrimRight(given.Path, "/")
	switch {
	case f == Alertmanager && strings.HasSuffix(path, "/api/v1/alerts"):
		return nil, errors.New("rollcall posts to version 2 of Alertmanager's API: give its base URL, such as http://HOST:9093")
	case f == Alertmanager:
		endpoint.Path = strings.TrimSuffix(path, alertsPath) + alertsPath
	case f == Slack && webhook.IsDiscordHost(given): // a relay may translate the message, or add to the path itself
		endpoint.Path = webhook.DiscordPath(given.Path, true)
	case f == Ntfy && path == "":
		return nil, errors.New("want the URL of an ntfy topic, such as https://HOST/TOPIC")
	case f == Ntfy:
		endpoint.Path = path
	}
	return &endpoint, nil
}

// request is the content of one post, or of one e-mail.
type request struct {
	subject string
	header  http.Header
	body    []byte

	secret   string // a part of the body that no error may quote
	accepted func() // is called after a success, unless it is nil
}

func jsonRequest(v any) request {
	body, _ := json.Marshal(v) // never fails
	return request{header: http.Header{"Content-Type": {wire.TypeJSON}}, body: body}
}

// maxMessage is below the 4,000 characters that Slack recommends, and below the 4,096 bytes from
// which ntfy makes an attachment. It leaves capacity for a title in a push notification.
const maxMessage = 3500

// maxDiscordContent limits a message that Discord gets in Slack's format.
const maxDiscordContent = 2000

// slackEscaper escapes the three control characters of Slack and HTML, which disarms <!channel> and links.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

func (r *Receiver) slackRequest(m message) request {
	limit := maxMessage
	if r.Target.IsDiscord() {
		limit = maxDiscordContent
	}

	title, link := slackEscaper.Replace(m.title)+"\n", ""
	if m.link != "" {
		link = "\n" + slackEscaper.Replace(m.link)
	}
	return jsonRequest(map[string]any{"text": title + m.fit(limit-len(title)-len(link), slackEscaper) + link, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false})
}

const (
	maxMail     = 64 << 10 // bytes of the lines of an e-mail
	maxAttached = 100      // incidents in the body of a webhook
)

func mailRequest(m message) request {
	return request{subject: m.title, body: []byte(strings.TrimSpace(m.fit(maxMail, verbatim)+"\n\n"+m.link) + "\n")}
}

// webhookBody is documented in docs/reference/receivers.md.
type webhookBody struct {
	Type      string            `json:"type"`
	Title     string            `json:"title"`
	Text      string            `json:"text"`
	Link      string            `json:"link,omitempty"`
	Quiet     bool              `json:"quiet,omitempty"`
	Labels    map[string]string `json:"labels,omitempty"`
	Incidents []webhookIncident `json:"incidents"`
	Omitted   int               `json:"omitted,omitempty"`
}

type webhookIncident struct {
	wire.Incident
	Step incident.Step `json:"step"` // of its latest news
}

// webhookRequest attaches the incidents to a message. identity is the same whenever the message is repeated.
func (r *Receiver) webhookRequest(m message, body webhookBody, incidents []*incident.Incident, identity string) (q request) {
	if r.Template != nil {
		q = r.templateRequest(m, "", "")
	} else {
		body.Title, body.Text, body.Link, body.Quiet = m.title, m.fit(cmp.Or(r.MaxText, maxMessage), verbatim), m.link, m.quiet
		body.Incidents, body.Omitted = []webhookIncident{}, max(0, len(incidents)-maxAttached)
		for _, in := range incidents[:len(incidents)-body.Omitted] {
			body.Incidents = append(body.Incidents, webhookIncident{in.Wire(), in.LatestStamp()})
		}
		q = jsonRequest(body)
	}
	sum := sha256.Sum256([]byte(identity))
	q.header.Set("Idempotency-Key", `"`+hex.EncodeToString(sum[:16])+`"`)
	return q
}
