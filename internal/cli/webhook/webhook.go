// Package webhook posts to a URL that a user names. The path, query and password of such a URL
// are secrets, and so are its headers, so no error of this package quotes them.
package webhook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/rollcall/rollcall/internal/lib/textfile"
)

// maxRead is how much is read of a file with a URL or with headers, and of a response.
const maxRead = 64 << 10

// Target is a receiver of posts. It shares nothing with the cluster's client, so the rollcall
// token cannot reach it.
type Target struct {
	URL       *url.URL
	Header    http.Header // overrides the headers of each post
	Transport http.RoundTripper
}

// ParseURL parses a URL, or reads it from a file if text is @FILE.
func ParseURL(text string) (*url.URL, error) {
	if path, ok := strings.CutPrefix(text, "@"); ok {
		content, err := textfile.Read(path, maxRead)
		if err != nil {
			return nil, err
		}
		text = string(content)
	}
	target, err := url.Parse(strings.TrimSpace(text))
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

// Refusal is a response whose status is not 2xx. The body is left out: it may quote the URL.
type Refusal struct {
	Host       string
	Status     int
	RetryAfter time.Duration // 0 unless the receiver asked for a pause
}

func (r *Refusal) Error() string {
	return fmt.Sprintf("%s responded with %d %s", r.Host, r.Status, http.StatusText(r.Status))
}

// Permanent reports whether the same request will fail until somebody changes a setting.
func (r *Refusal) Permanent() bool {
	return r.Status < 500 && r.Status != http.StatusRequestTimeout && r.Status != http.StatusTooManyRequests
}

// Post makes one attempt. It uses no http.Client, which would quote the URL in errors, and would
// follow a redirect with a GET that has lost the body.
func (t *Target) Post(ctx context.Context, header http.Header, body []byte) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "", bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.URL, request.Host = t.URL, t.Header.Get("Host")
	request.Header.Set("User-Agent", "rollcall")
	if t.URL.User != nil {
		password, _ := t.URL.User.Password()
		request.SetBasicAuth(t.URL.User.Username(), password)
	}
	maps.Copy(request.Header, header)
	maps.Copy(request.Header, t.Header)
	response, err := t.Transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("post to %s: %w", t.URL.Host, err)
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, maxRead) // so that the connection can be used again
	if response.StatusCode/100 == 2 {
		return nil
	}
	return &Refusal{t.URL.Host, response.StatusCode, parseRetryAfter(response.Header.Get("Retry-After"))}
}

// parseRetryAfter accepts seconds or a date, and returns 0 for anything else.
func parseRetryAfter(value string) time.Duration {
	if at, err := http.ParseTime(value); err == nil {
		return max(0, time.Until(at))
	}
	seconds, _ := strconv.ParseUint(value, 10, 16) // the largest value if it is out of range
	return time.Duration(seconds) * time.Second
}
