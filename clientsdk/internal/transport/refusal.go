package transport

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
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
func (n *Node) problemOf(r Reply) error {
	c, status := n.client, r.status

	// Some proxies quote the request. A very short token would match ordinary words.
	if token := c.Credentials.token.Load().Text; len(token) >= 16 {
		r.Body = bytes.ReplaceAll(r.Body, []byte(token), []byte(HiddenToken))
	}
	body := hideTokens(string(r.Body[:min(len(r.Body), MaxHeaderSize)]))
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		c.Credentials.refresh(0)
	}
	if status == http.StatusUnauthorized {
		c.tickets.discard()
	}
	media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	var p wire.Problem
	if media == wire.TypeProblem && json.Unmarshal(r.Body, &p) == nil && p.Code != "" {
		p.Status = status
		return WithRetryAfter(&p, Retry{Max: maxRetryAfter}.retryAfter(r.Header))
	}
	return &StatusError{n.Host, status, strings.Clone(body[:min(len(body), 200)])}
}

// readProblem is problemOf for a body of which it reads up to limit bytes. explain gets the error of that read.
func (n *Node) readProblem(res *http.Response, limit int64, explain func(error) error) error {
	body, err := io.ReadAll(io.LimitReader(res.Body, limit))
	if err != nil {
		return explain(err)
	}
	return n.problemOf(Reply{status: res.StatusCode, Header: res.Header, Body: body})
}

// WithRetryAfter returns the error for a problem of a node that asked for this pause.
func WithRetryAfter(p *wire.Problem, pause time.Duration) error {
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

// IsLockedOut reports whether a node refuses the client for its token, or for coming in plain
// text. The request may succeed at another node, or with another token.
func IsLockedOut(err error) bool {
	p, ok := errors.AsType[*wire.Problem](err)
	return ok && (IsDenied(p) || p.Reason == wire.ReasonPlainText)
}

// WasReplaced reports whether err denies a request that began with the token sent, and the
// token file has another one by now.
func (cr *Credentials) WasReplaced(sent *BearerToken, err error) bool {
	return IsDenied(err) && cr.token.Load() != sent
}

// AwaitsToken reports whether err will pass when somebody puts a valid token into the token
// file, or Config.Ticket returns a valid ticket.
func (c *Client) AwaitsToken(err error) bool {
	return (c.Credentials.file != "" || c.tickets != nil) && CodeOf(err) == wire.CodeUnauthenticated
}

// TokenDenial is a node's refusal of a token. nil stands for none.
type TokenDenial struct {
	Token *BearerToken
	Err   error
}

// Explain returns the denial in place of a later failure of a node, unless the token has changed since.
// The request would have been denied even if that node had worked.
func (d *TokenDenial) Explain(c *Client, failure error) error {
	if d == nil || c.Credentials.WasReplaced(d.Token, d.Err) || !IsRetryable(failure) && !errors.Is(failure, ErrClosed) {
		return failure
	}
	return d.Err
}

// IsTokenVoid reports whether no node will accept the token again.
func IsTokenVoid(err error) bool {
	p, ok := errors.AsType[*wire.Problem](err)
	return ok && (p.Reason == wire.ReasonRevokedToken || p.Reason == wire.ReasonExpiredToken)
}

// Denials counts how often a watch or an inbox was locked out since its last success.
type Denials int

// IsFinal counts err, and reports whether the reader ends because of it. One that a node has admitted
// before waits for a new token, and asks other nodes. One that has begun also outlasts the errors of a proxy.
func (d *Denials) IsFinal(c *Client, err error, admitted, begun bool) bool {
	if admitted && c.AwaitsToken(err) {
		return false
	}
	if admitted && IsLockedOut(err) {
		if *d++; *d < maxDenials {
			return false
		}
	}
	return IsDefinite(err) && (!begun || CodeOf(err) != "")
}

// maxReportSubjects exceeds the number of different messages of WarnRarely, so that
// Client.refusals forgets none.
const maxReportSubjects = 8

// ReportRefusal logs err if it is a refusal that needs somebody to act. It is for work in the
// background, whose errors no caller gets.
func (c *Client) ReportRefusal(work string, err error) {
	var message string
	switch {
	case err == nil:
		return
	case IsLockedOut(err):
		message = "the cluster refuses the client; retrying"
	case errors.As(err, new(*limitError)):
		message = "the client has reached a limit of the cluster; retrying"
	case IsUntrusted(err) || errors.Is(err, ErrNotHTTPS):
		message = "the client cannot verify a node; retrying"
	default:
		return
	}
	c.WarnRarely(message, "request", work, "error", err)
}

// WarnRarely logs a warning, unless the same message was logged within reportEvery.
func (c *Client) WarnRarely(message string, args ...any) {
	if _, due := c.refusals.Allow(message); due {
		c.Log.Warn(message, args...)
	}
}
