package alert

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/rollcall/rollcall/api/wire"
)

// Format is the protocol of a receiver.
type Format string

// The formats.
const (
	Alertmanager Format = "alertmanager"
	Slack        Format = "slack"
	Ntfy         Format = "ntfy"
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
	case f == Ntfy && path == "":
		return nil, errors.New("want the URL of an ntfy topic, such as https://HOST/TOPIC")
	case f == Ntfy:
		endpoint.Path = path
	}
	return &endpoint, nil
}

// request is the content of one post.
type request struct {
	header http.Header
	body   []byte
}

func jsonRequest(v any) request {
	body, _ := json.Marshal(v) // never fails
	return request{http.Header{"Content-Type": {wire.TypeJSON}}, body}
}

// maxMessage is below the 4,000 characters that Slack recommends, and below the 4,096 bytes from
// which ntfy makes an attachment. It leaves capacity for a title in a push notification.
const maxMessage = 3500

// slackEscaper escapes Slack's three control characters, which disarms <!channel> and links. A
// word joiner disarms the bare mentions that compatible servers expand.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;",
	"@channel", "@\u2060channel", "@here", "@\u2060here", "@everyone", "@\u2060everyone", "@all", "@\u2060all")

func slackRequest(m message) request {
	lines := append([]string{m.title}, m.lines...)
	for i := range lines {
		lines[i] = slackEscaper.Replace(lines[i])
	}
	link := ""
	if m.link != "" {
		link = "\n" + slackEscaper.Replace(m.link)
	}
	return jsonRequest(map[string]any{"text": fitLines(lines, maxMessage-len(link)) + link, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false})
}

func ntfyRequest(m message) request {
	title, priority, tag := m.title, "default", "white_check_mark"
	if m.trouble {
		priority, tag = "high", "rotating_light"
	} else if m.untracked {
		tag = "warning"
	}
	// ntfy decodes RFC 2047 in headers, so a title that only looks encoded needs encoding too.
	if strings.Contains(title, "=?") || strings.ContainsFunc(title, func(r rune) bool { return r > unicode.MaxASCII }) {
		title = "=?UTF-8?B?" + base64.StdEncoding.EncodeToString([]byte(title)) + "?="
	}
	header := http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "Title": {title}, "Priority": {priority}, "Tags": {tag}}
	if m.link != "" {
		header.Set("Click", m.link)
	}
	return request{header, []byte(fitLines(m.lines, maxMessage))}
}

const (
	// Alertmanager resolves an alert at its endsAt, and forgets all alerts when it restarts. So
	// each alert is sent every resendEvery with an end that is validFor away, and for as long again
	// after it has ended.
	resendEvery = 30 * time.Second
	validFor    = 5 * time.Minute

	// minFiring outlasts Alertmanager's default group_wait of 30 s. It notifies nobody of an
	// alert that is resolved sooner, such as a crash with a quick restart.
	minFiring = 40 * time.Second

	alertsPerPost = 1000

	maxLabels     = 16
	maxLabelBytes = 128 // of a name, and of a value
)

var alertNames = map[kind]string{
	kindBlind: "RollcallClusterUnreachable", kindGap: "RollcallEventsMissed", kindOverflow: "RollcallTooManyAlerts",
	kindBelow: "RollcallTooFewInstances", kindEmpty: "RollcallNoInstances",
	kindDied: "RollcallInstanceDied", kindCritical: "RollcallCheckCritical", kindTest: "RollcallTest",
}

// labelName matches the names that every version of Alertmanager accepts.
var labelName = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9_]*$`)

// ParseLabels parses NAME=VALUE pairs.
func ParseLabels(pairs []string) (map[string]string, error) {
	if len(pairs) > maxLabels {
		return nil, fmt.Errorf("want at most %d labels", maxLabels)
	}
	labels := map[string]string{}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		switch {
		case !labelName.MatchString(name) || len(name) > maxLabelBytes || value == "" || value != cleanText(value, maxLabelBytes):
			return nil, fmt.Errorf("%q: want NAME=VALUE, each of up to %d bytes, with letters, digits and _ in the name", pair, maxLabelBytes)
		case slices.Contains([]string{"alertname", "namespace", "service", "id"}, name):
			return nil, fmt.Errorf("%q: rollcall sets %s itself: choose another name", pair, name)
		}
		labels[name] = value
	}
	return labels, nil
}

// postedAlert is an element of POST /api/v2/alerts.
type postedAlert struct {
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"`
	GeneratorURL string            `json:"generatorURL,omitempty"`
}

// alertmanagerRequests returns the posts with all open alerts and those that have just ended.
func (r *Receiver) alertmanagerRequests(alerts []*Alert, now time.Time) (requests []request) {
	type identity struct {
		kind        kind
		service, id string
	}
	open := map[identity]bool{} // a record that a successor has inherited can share its labels with a newer one
	for _, a := range alerts {
		if a.isOpen() {
			open[identity{a.Kind, a.Service, a.ID}] = true
		}
	}
	var posted []postedAlert
	for _, a := range foldForAlertmanager(alerts, now) {
		justEnded := a.Phase == ended && (a.isNews() || now.Sub(a.EndedAt) < validFor)
		if a.isOpen() || justEnded && !open[identity{a.Kind, a.Service, a.ID}] {
			posted = append(posted, r.newPostedAlert(a, now))
		}
	}
	for batch := range slices.Chunk(posted, alertsPerPost) {
		requests = append(requests, jsonRequest(batch))
	}
	return requests
}

func (r *Receiver) newPostedAlert(a *Alert, now time.Time) postedAlert {
	p := postedAlert{
		Labels:       map[string]string{"alertname": alertNames[a.Kind], "severity": "critical", "namespace": r.NS, "service": a.Service, "id": a.ID},
		Annotations:  map[string]string{"summary": a.describe()},
		GeneratorURL: r.Dashboard.link(r.NS, a),
		// Not the time of the death: Alertmanager skips group_wait for an alert that is older than
		// that, and would notify of the first one alone.
		StartsAt: now.UTC(),
		EndsAt:   now.Add(validFor).UTC(),
	}
	if a.Kind == kindGap {
		p.Labels["severity"] = "warning"
	}
	maps.Copy(p.Labels, r.Labels)
	maps.DeleteFunc(p.Labels, func(_, value string) bool { return value == "" })
	if a.Told != "" && a.ToldAt.Before(now) {
		p.StartsAt = a.ToldAt.UTC()
	}
	if a.Phase == ended {
		if p.EndsAt = a.EndedAt.UTC(); p.EndsAt.Before(p.StartsAt) { // Alertmanager would refuse it
			p.StartsAt = p.EndsAt
		}
		if a.Outcome != "" {
			p.Annotations["outcome"] = a.Outcome
		}
	}
	return p
}
