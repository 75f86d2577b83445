package webhook

import (
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/lib/lazyregexp"
)

// discordPath matches the path of a Discord webhook on any host, so also behind a proxy. Its group is the API version.
var discordPath = lazyregexp.New(`/api(?:/v(\d+))?/webhooks/\d{17,20}/[^/]+(?:/slack)?/?$`)

var discordHost = regexp.MustCompile(`(?i)(^|\.)discord(app)?\.com$`)

// discordSecondsVersion is the first API version that counts pauses in seconds. A URL without a version means 6.
const discordSecondsVersion = 8

// IsDiscordHost reports whether a URL leads straight to Discord.
func IsDiscordHost(u *url.URL) bool { return discordHost.MatchString(u.Hostname()) }

// DiscordPath returns the path at which a Discord webhook takes Slack's format, or else its own. It returns
// any other path unchanged.
func DiscordPath(path string, slack bool) string {
	if !discordPath().MatchString(path) {
		return path
	}

	path = strings.TrimSuffix(strings.TrimSuffix(path, "/"), "/slack")
	if slack {
		path += "/slack"
	}
	return path
}

// IsDiscord reports whether the target is a Discord webhook.
func (t *Target) IsDiscord() bool { return t.Discord || discordPath().MatchString(t.URL.Path) }

// requestURL adds wait=true for Discord, which otherwise reports success for a message that it fails to save.
func (t *Target) requestURL() *url.URL {
	if !t.IsDiscord() {
		return t.URL
	}

	// The other parameters keep their order and their encoding.
	pairs := slices.DeleteFunc(strings.Split(t.URL.RawQuery, "&"), func(pair string) bool {
		return pair == "" || strings.HasPrefix(pair, "wait=")
	})
	confirmed := *t.URL
	confirmed.RawQuery = strings.Join(append(pairs, "wait=true"), "&")
	return &confirmed
}

// discordPause returns the pause that Discord asks for in a 429, and false if another server has responded.
// Cloudflare, which is in front of Discord, has a body of its own and a Retry-After in seconds.
//
// The pause is whole milliseconds in old API versions, and seconds with a fraction in newer ones. So a
// fraction means seconds whatever the URL says: a proxy may add a version, and the default may change.
func (t *Target) discordPause(retryAfter string, body []byte) (time.Duration, bool) {
	var limit struct {
		Pause  json.Number `json:"retry_after"`
		Global *bool       `json:"global"`
	}
	if len(body) == 0 && t.IsDiscord() {
		limit.Pause = json.Number(retryAfter)
	} else if json.Unmarshal(body, &limit) != nil || limit.Global == nil && !t.IsDiscord() {
		return 0, false
	}

	unit := time.Millisecond
	if t.discordVersion() >= discordSecondsVersion || strings.Contains(limit.Pause.String(), ".") {
		unit = time.Second
	}
	count, err := limit.Pause.Float64()
	return time.Duration(min(count*float64(unit), float64(24*time.Hour))), err == nil && count >= 0
}

// discordVersion returns the API version in the URL, or 0.
func (t *Target) discordVersion() (version int) {
	if match := discordPath().FindStringSubmatch(t.URL.Path); match != nil {
		version, _ = strconv.Atoi(match[1])
	}
	return version
}
