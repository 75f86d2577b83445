package notifytest

import (
	"bytes"
	"encoding/json"
	"html"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf16"
)

// The values that the mocks of Telegram and PagerDuty expect.
const (
	ChatID     = "-1001234567890"
	RoutingKey = "0123456789abcdef0123456789abcdef"
)

// length counts UTF-16 code units, the strictest meaning of "characters".
func length(text string) int { return len(utf16.Encode([]rune(text))) }

// decode refuses members that v lacks.
func decode(req *http.Request, body []byte, v any) bool {
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	return decoder.Decode(v) == nil && req.Header.Get("Content-Type") == "application/json"
}

func quietly(quiet bool) string { return map[bool]string{true: " [quiet]"}[quiet] }

// Discord renders Markdown everywhere but in code.
var (
	discordContent = regexp.MustCompile("^`([^`\n]+)`(\n<https?://[^\\s<>]+>)?$")
	discordBlock   = regexp.MustCompile("^```\n([^`]+)\n```$")
)

func (r *Receiver) acceptDiscord(req *http.Request, body []byte) {
	const suppressNotifications = 1 << 12
	var m struct {
		Content string
		Embeds  []struct {
			Description string
			Color       int
		}
		Mentions struct{ Parse []string } `json:"allowed_mentions"`
		Flags    int
	}
	if !decode(req, body, &m) || length(m.Content) > 2000 || len(m.Embeds) != 1 || length(m.Embeds[0].Description) > 4096 || m.Flags&^suppressNotifications != 0 ||
		slackSuffix.MatchString(req.URL.Path) {
		r.t.Errorf("Discord refuses %s", body)
		return
	}
	title, text := discordContent.FindStringSubmatch(m.Content), discordBlock.FindStringSubmatch(m.Embeds[0].Description)
	if title == nil || text == nil || m.Mentions.Parse == nil || len(m.Mentions.Parse) > 0 {
		r.t.Errorf("Discord finds Markdown or mentions in %s", body)
		return
	}
	r.Messages = append(r.Messages, title[1]+quietly(m.Flags != 0)+"\n"+text[1]+title[2])
}

// Telegram finds links and mentions everywhere but in code and pre.
var telegramText = regexp.MustCompile(`^<code>((?:[^<>&]|&(?:lt|gt|amp);)+)</code>\n<pre>((?:[^<>&]|&(?:lt|gt|amp);)+)</pre>\n(https?://[^\s<>]+)?$`)

func (r *Receiver) acceptTelegram(req *http.Request, body []byte) {
	var m struct {
		Chat    string `json:"chat_id"`
		Mode    string `json:"parse_mode"`
		Text    string
		Quiet   bool `json:"disable_notification"`
		Preview struct {
			Disabled bool `json:"is_disabled"`
		} `json:"link_preview_options"`
	}
	ok := decode(req, body, &m)
	parts := telegramText.FindStringSubmatch(m.Text)
	if !ok || m.Chat != ChatID || m.Mode != "HTML" || parts == nil || length(html.UnescapeString(strings.Join(parts[1:], "\n"))) > 4096 {
		r.t.Errorf("Telegram refuses or garbles %s", body)
		return
	}
	r.Messages = append(r.Messages, html.UnescapeString(parts[1]+quietly(m.Quiet)+"\n"+parts[2]+"\n"+parts[3]))
}

// acceptTeams takes only TextRuns, because a TextBlock renders Markdown. Both expand {{DATE(…)}}.
func (r *Receiver) acceptTeams(req *http.Request, body []byte) {
	var m struct {
		Type        string
		Attachments []struct {
			ContentType string
			ContentURL  *string
			Content     struct {
				Schema        string `json:"$schema"`
				Type, Version string
				MSTeams       struct{ Width string }
				Body          []struct {
					Type    string
					Inlines []struct{ Type, Text, Weight, Color string }
				}
				Actions []struct{ Type, Title, URL string }
			}
		}
	}
	if !decode(req, body, &m) || len(body) > 28_000 || m.Type != "message" || len(m.Attachments) != 1 || m.Attachments[0].ContentType != "application/vnd.microsoft.card.adaptive" {
		r.t.Errorf("Teams refuses %s", body)
		return
	}
	card := m.Attachments[0].Content
	ok := card.Type == "AdaptiveCard" && card.Version >= "1.2" && card.Version <= "1.5"
	var lines []string
	for _, block := range card.Body {
		for _, run := range block.Inlines {
			ok = ok && block.Type == "RichTextBlock" && run.Type == "TextRun" && run.Text != "" && !strings.Contains(run.Text, "{{")
			lines = append(lines, run.Text)
		}
	}
	for _, action := range card.Actions {
		ok, lines = ok && action.Type == "Action.OpenUrl" && strings.HasPrefix(action.URL, "http"), append(lines, action.URL)
	}
	if r.Messages = append(r.Messages, strings.Join(lines, "\n")); !ok {
		r.t.Errorf("Teams garbles %s", body)
	}
}

// acceptEvent follows PagerDuty's Events API v2. Only a trigger that opens an alert, and a resolve that
// closes one, add to Messages.
func (r *Receiver) acceptEvent(req *http.Request, body []byte) {
	var e struct {
		Routing string `json:"routing_key"`
		Key     string `json:"dedup_key"`
		Action  string `json:"event_action"`
		Client  string
		Links   []struct{ Href, Text string }
		Payload struct {
			Summary, Source, Severity string
			Details                   struct{ Text string } `json:"custom_details"`
		}
	}
	ok, p := decode(req, body, &e), &e.Payload
	trigger := e.Action == "trigger" && p.Summary != "" && length(p.Summary) <= 1024 && p.Source != "" && slices.Contains([]string{"critical", "error", "warning", "info"}, p.Severity)
	if !ok || len(body) > 512_000 || e.Routing != RoutingKey || e.Key == "" || length(e.Key) > 255 || !trigger && e.Action != "resolve" || len(e.Links) > 0 && e.Links[0].Href == "" {
		r.t.Errorf("PagerDuty refuses %s", body)
	}
	r.eventTimes = append(slices.DeleteFunc(r.eventTimes, func(at time.Time) bool { return time.Since(at) > time.Minute }), time.Now())
	if len(r.eventTimes) > 120 {
		r.t.Error("PagerDuty throttles more than 120 events per minute")
	}
	switch title, open := r.pages[e.Key]; {
	case trigger && !open:
		r.pages[e.Key] = strings.TrimPrefix(p.Summary, "rollcall "+p.Severity+": ") + " [" + p.Severity + "]"
		r.Messages = append(r.Messages, r.pages[e.Key]+"\n"+p.Details.Text)
	case !trigger && open:
		delete(r.pages, e.Key)
		r.Messages = append(r.Messages, "resolved: "+title)
	}
}

// Pages returns the sorted titles of PagerDuty's open alerts.
func (r *Receiver) Pages() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Values(r.pages))
}
