// Package webhook posts to a URL that a user names. The path, query and password of such a URL
// are secrets, and so are its headers, so no error of this package quotes them.
package webhook

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/rollcall/rollcall/internal/lib/textfile"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// maxRead is how much is read of a file with a URL or with headers, and of a response.
const maxRead = 64 << 10

// Target is a receiver of posts. It shares nothing with the cluster's client, so the rollcall
// token cannot reach it.
type Target struct {
	URL       *url.URL
	Header    http.Header // overrides the headers of each post
	Transport http.RoundTripper
	Discord   bool // the URL leads to Discord, even if its path does not show it
}

// ReadURL returns text, or the content of a file if text is @FILE.
func ReadURL(text string) (string, error) {
	if path, ok := strings.CutPrefix(text, "@"); ok && !strings.Contains(path, "://") { // an error would quote a URL
		content, err := textfile.Read(path, maxRead)
		return strings.TrimSpace(string(content)), err
	}
	return strings.TrimSpace(text), nil
}

// ParseURL parses a URL, or reads it from a file if text is @FILE.
func ParseURL(text string) (*url.URL, error) {
	text, err := ReadURL(text)
	if err != nil {
		return nil, err
	}
	target, err := url.Parse(text)
	if err != nil || target.Hostname() == "" || target.Scheme != "http" && target.Scheme != "https" {
		return nil, errors.New("want a URL such as https://HOST/PATH, or @FILE with such a URL in the file")
	}
	return target, nil
}

// ReadHeaders reads a file with one "Name: value" per line. It skips empty lines and comments.
func ReadHeaders(path string) (http.Header, error) {
	content, err := textfile.Read(path, maxRead)
	if err != nil {
		return nil, err
	}
	header, err := parseHeaders(string(content))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return header, nil
}

// headerName matches a token of RFC 9110.
var headerName = regexp.MustCompile("^[-!#$%&'*+.^_`|~0-9A-Za-z]+$")

func parseHeaders(text string) (http.Header, error) {
	header := http.Header{}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, value, _ := strings.Cut(line, ":")
		value = strings.TrimSpace(strings.ReplaceAll(value, "\t", " "))
		if !headerName.MatchString(name) || value == "" || strings.ContainsFunc(value, unicode.IsControl) {
			return nil, fmt.Errorf("line %d: want NAME: VALUE, such as Authorization: Bearer TOKEN", i+1)
		}
		switch name = http.CanonicalHeaderKey(name); name {
		case "Connection", "Content-Length", "Transfer-Encoding":
			return nil, fmt.Errorf("line %d: rollcall sets %s itself: remove the line", i+1, name)
		}
		header.Add(name, value)
	}
	if len(header) == 0 {
		return nil, errors.New("the file has no header: want lines such as Authorization: Bearer TOKEN")
	}
	return header, nil
}

// Refusal is a response that does not accept a post. Its status is not 2xx, except from [Target.Ping].
type Refusal struct {
	Host       string
	Status     int
	RetryAfter time.Duration // 0 unless the receiver asked for a pause
	Reason     string        // the beginning of the body, without the secrets of the request

	loss loss
}

func (r *Refusal) Error() string {
	text := fmt.Sprintf("%s responded with %d %s", r.Host, r.Status, http.StatusText(r.Status))
	if r.Reason != "" && !strings.EqualFold(r.Reason, http.StatusText(r.Status)) {
		text += ": " + r.Reason
	}
	if r.loss.cure != "" {
		text += "; " + r.loss.cure
	}
	return text
}

// Permanent reports whether the same request will fail until somebody changes a setting.
func (r *Refusal) Permanent() bool {
	return r.Status < 500 && r.Status != http.StatusRequestTimeout && r.Status != http.StatusTooManyRequests
}

// Post makes one attempt. It uses no http.Client, which would quote the URL in errors, and would
// follow a redirect with a GET that has lost the body. secrets are those in the body.
func (t *Target) Post(ctx context.Context, header http.Header, body []byte, secrets ...string) error {
	_, err := t.post(ctx, header, body, secrets)
	return err
}

// post is Post, and returns the beginning of a successful response.
func (t *Target) post(ctx context.Context, header http.Header, body []byte, secrets []string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "", bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.URL, request.Host = t.requestURL(), t.Header.Get("Host")
	request.Header.Set("User-Agent", "rollcall")
	if t.URL.User != nil {
		password, _ := t.URL.User.Password()
		request.SetBasicAuth(t.URL.User.Username(), password)
	}
	maps.Copy(request.Header, header)
	maps.Copy(request.Header, t.Header)
	response, err := t.Transport.RoundTrip(request)
	if err != nil {
		return nil, fmt.Errorf("post to %s: %w", t.URL.Host, err)
	}
	defer response.Body.Close()
	reason, _ := io.ReadAll(io.LimitReader(response.Body, maxRead)) // also so that the connection can be used again
	if response.StatusCode/100 == 2 {
		return reason, nil
	}
	return nil, t.newRefusal(response, reason, secrets)
}

func (t *Target) newRefusal(response *http.Response, body []byte, secrets []string) *Refusal {
	retryAfter := response.Header.Get("Retry-After")
	refusal := &Refusal{Host: t.URL.Host, Status: response.StatusCode, RetryAfter: parseRetryAfter(retryAfter)}
	if pause, ok := t.discordPause(retryAfter, body); ok && refusal.Status == http.StatusTooManyRequests {
		refusal.RetryAfter = pause
	}

	if refusal.Permanent() {
		refusal.loss = t.findLoss(refusal.Status, body)
	}
	if !strings.HasPrefix(response.Header.Get("Content-Type"), "text/html") { // the page of a proxy only repeats the status
		refusal.Reason = Redact(string(body), append(t.secrets(), secrets...)...)
	}
	return refusal
}

// secrets returns the secret parts of a request, as they were given and as they are sent.
func (t *Target) secrets() []string {
	query, _ := url.QueryUnescape(t.URL.RawQuery) // empty after an error
	secrets := []string{t.URL.Path, t.URL.RequestURI(), query}
	if user := t.URL.User; user != nil {
		password, _ := user.Password()
		secrets = append(secrets, user.Username(), password, base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	for _, values := range t.Header {
		secrets = append(secrets, values...)
	}
	return secrets
}

var word = regexp.MustCompile(`[\pL\pN]+`)

// Redact makes one short line of what a server has said, without the words of the secrets. It compares
// words because a server may quote a part of a secret, or escape its punctuation.
func Redact(text string, secrets ...string) string {
	const maxReason, distinctive = 200, 4 // bytes
	hidden := word.FindAllString(strings.ToLower(strings.Join(secrets, " ")), -1)
	return words.Line(word.ReplaceAllStringFunc(text, func(w string) string {
		lower := strings.ToLower(w)
		if slices.ContainsFunc(hidden, func(h string) bool { return lower == h || len(h) >= distinctive && strings.Contains(lower, h) }) {
			return "***"
		}
		return w
	}), maxReason)
}

// parseRetryAfter accepts seconds or a date, and returns 0 for anything else.
func parseRetryAfter(value string) time.Duration {
	if at, err := http.ParseTime(value); err == nil {
		return max(0, time.Until(at))
	}
	seconds, _ := strconv.ParseUint(value, 10, 16) // the largest value if it is out of range
	return time.Duration(seconds) * time.Second
}
