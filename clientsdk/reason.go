package clientsdk

import (
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const quotedText = `"(?:[^"\\]|\\.)*"`

var (
	// requestError matches the text of a *url.Error from package http, up to its cause.
	requestError = regexp.MustCompile(`\b(Get|Head|Post|Put|Patch|Delete|Options) (` + quotedText + `): `)
	// parseError matches the text of a *url.Error from url.Parse. Its cause may quote a part of a password.
	parseError = regexp.MustCompile(`\bparse "[^"]*://(?:[^"\\]|\\.)*": (?:(invalid [a-zA-Z ]+) ` + quotedText + `)?`)
	// relativeParseError matches the same for a URL without a scheme. Only its cause tells it from a program's own text.
	relativeParseError = regexp.MustCompile(`\bparse ` + quotedText + `: (first path segment|missing protocol scheme|invalid URI|invalid URL|net/url:)`)
)

// publicReason returns a reason as the cluster gets it, which shows it to every reader. It leaves out what
// the program has not written itself, and what may hold a secret: the value of a panic, and most of the
// URL in a *url.Error. It works on text, because a program passes text, and may wrap errors with %v.
func publicReason(text string) string {
	text = callback.WithoutPanicValue(text)
	text = parseError.ReplaceAllString(text, "parse a URL: $1")
	text = relativeParseError.ReplaceAllString(text, "parse a URL: $1")
	text = requestError.ReplaceAllStringFunc(text, withOriginOnly)
	return wire.FitReason(text)
}

// withOriginOnly cuts the URL in a match of requestError down to its scheme and host.
func withOriginOnly(match string) string {
	parts := requestError.FindStringSubmatch(match)
	method := parts[1]
	target, _ := strconv.Unquote(parts[2])
	if !strings.ContainsAny(target, "/?") {
		return match // a name, or only a host
	}

	origin := transport.HiddenToken
	if u, err := url.Parse(target); err == nil && u.Host != "" {
		origin = u.Scheme + "://" + u.Host
	}
	return method + " " + strconv.Quote(origin) + ": "
}
