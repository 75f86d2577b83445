package clientsdk

import (
	"bytes"
	"encoding/json"
	"errors"
	"mime"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	maxRetryAfter   = time.Minute // a longer Retry-After is cut to this
	frameRetryAfter = time.Second // stands in for Retry-After on a session, which has no headers
	reportEvery     = time.Minute // how often refusals of one kind are logged

	// maxDenials is how often in a row a running watch or inbox is denied before it ends. In a
	// cluster of three nodes, each was asked once by then.
	maxDenials = 3
)

// problemOf returns the error that an answer with an error status contains.
func (c *Client) problemOf(endpoint *url.URL, status int, r reply) error {
	// Some proxies quote the request. A very short token would match ordinary words.
	if token := c.credentials.token.Load().text; len(token) >= 16 {
		r.body = bytes.ReplaceAll(r.body, []byte(token), []byte(hiddenToken))
	}
	body := hideTokens(string(r.body[:min(len(r.body), maxHeaderSize)]))
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		c.credentials.refresh(0)
	}
	if status == http.StatusUnauthorized {
		c.tickets.discard()
	}
	media, _, _ := mime.ParseMediaType(r.header.Get("Content-Type"))
	var p wire.Problem
	if media == wire.TypeProblem && json.Unmarshal(r.body, &p) == nil && p.Code != "" {
		p.Status = status
		return withRetryAfter(&p, Retry{Max: maxRetryAfter}.retryAfter(r.header))
	}
	return &StatusError{Endpoint: endpoint.Host, Status: status, Body: strings.Clone(body[:min(len(body), 200)])}
}

// withRetryAfter returns the error for a problem of a node that asked for this pause.
func withRetryAfter(p *wire.Problem, pause time.Duration) error {
	if p.Code == wire.CodeRateLimited || p.Code == wire.CodeQuotaExceeded {
		return &limitError{p, pause}
	}
	return p
}

// limitError is a problem of a rate limit or a quota, with its Retry-After.
type limitError struct {
	*wire.Problem
	pause time.Duration
}

func (e *limitError) Unwrap() error { return e.Problem }

// RetryAfter returns how long to wait after a request was refused because of a rate limit or
// a quota, at most a minute. It returns 0 for other errors.
func RetryAfter(err error) time.Duration {
	if limit, ok := errors.AsType[*limitError](err); ok {
		return limit.pause
	}
	return 0
}

// isLockedOut reports whether a node refuses the client for its token, or for coming in plain
// text. The request may succeed at another node, or with another token.
func isLockedOut(err error) bool {
	p, ok := errors.AsType[*wire.Problem](err)
	return ok && (IsDenied(p) || p.Reason == wire.ReasonPlainText)
}

// wasReplaced reports whether err denies a request that began with the token sent, and the
// token file has another one by now.
func (cr *Credentials) wasReplaced(sent *bearerToken, err error) bool {
	return IsDenied(err) && cr.token.Load() != sent
}

// awaitsToken reports whether err will pass when somebody puts a valid token into the token
// file, or Config.Ticket returns a valid ticket.
func (c *Client) awaitsToken(err error) bool {
	return (c.credentials.file != "" || c.tickets != nil) && CodeOf(err) == wire.CodeUnauthenticated
}

// tokenDenial is a node's refusal of a token. The zero value stands for none.
type tokenDenial struct {
	token *bearerToken
	err   error
}

// explain returns the denial in place of a later failure of a node, unless the token has changed since.
// The request would have been denied even if that node had worked.
func (d tokenDenial) explain(cr *Credentials, failure error) error {
	if d.err == nil || cr.wasReplaced(d.token, d.err) || !IsRetryable(failure) && !errors.Is(failure, ErrClosed) {
		return failure
	}
	return d.err
}

// isTokenVoid reports whether no node will accept the token again.
func isTokenVoid(err error) bool {
	p, ok := errors.AsType[*wire.Problem](err)
	return ok && (p.Reason == wire.ReasonRevokedToken || p.Reason == wire.ReasonExpiredToken)
}

// denials counts how often a watch or an inbox was locked out since its last success.
type denials int

// tolerate counts err, and reports whether it is a denial after which the reader goes on.
func (d *denials) tolerate(err error) bool {
	if !isLockedOut(err) {
		return false
	}
	*d++
	return *d < maxDenials
}

// maxReportSubjects exceeds the number of different messages of reportRefusal, so that
// Client.refusals forgets none.
const maxReportSubjects = 8

// reportRefusal logs err if it is a refusal that needs somebody to act. It is for work in the
// background, whose errors no caller gets.
func (c *Client) reportRefusal(work string, err error) {
	var message string
	switch {
	case err == nil:
		return
	case isLockedOut(err):
		message = "the cluster refuses the client; retrying"
	case errors.As(err, new(*limitError)):
		message = "the client has reached a limit of the cluster; retrying"
	case isUntrusted(err) || errors.Is(err, ErrNotHTTPS):
		message = "the client cannot verify a node; retrying"
	default:
		return
	}
	if _, due := c.refusals.Allow(message); due {
		c.log.Warn(message, "request", work, "error", err)
	}
}
