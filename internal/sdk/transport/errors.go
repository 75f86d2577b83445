package transport

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// ErrClosed is clientsdk.ErrClosed.
var ErrClosed = errors.New("rollcall client is closed")

// ErrTooLarge says that a response is larger than Config.MaxAnswer.
var ErrTooLarge = errors.New("the response is too large")

// Reasons why there is no TLS connection to an endpoint.
var (
	ErrForeignCA       = errors.New("the certificate of the node is signed by a foreign CA")
	ErrCertificateTime = errors.New("the certificate of the node is not valid at this time")
	ErrNotHTTPS        = errors.New("the node does not speak HTTPS")
)

// NoAnswerError says that an endpoint gave no usable response: it could not be reached, the try
// timed out, the connection broke, or the response does not come from a rollcall node. The request
// may have taken effect, unless it was never sent.
type NoAnswerError struct {
	Endpoint string
	Err      error
}

func (e *NoAnswerError) Error() string {
	return "no response from " + e.Endpoint + ": " + e.Err.Error()
}

// Unwrap returns the cause.
func (e *NoAnswerError) Unwrap() error { return e.Err }

// StatusError is a response with an error status but no problem. Most likely it comes from a proxy.
type StatusError struct {
	Endpoint string
	Status   int
	Body     string // the beginning of the answer's body
}

// Error leaves out a body that is a page for browsers.
func (e *StatusError) Error() string {
	text := fmt.Sprintf("%s responded with %d %s", e.Endpoint, e.Status, http.StatusText(e.Status))
	if body := strings.TrimSpace(e.Body); body != "" && body[0] != '<' {
		text += fmt.Sprintf(": %.200q", body)
	}
	return text
}

func noAnswer(endpoint string, cause error) error { return &NoAnswerError{endpoint, cause} }

// foreignAnswer returns the error for a response that the client cannot read.
func foreignAnswer(endpoint string, cause error) error {
	return noAnswer(endpoint, fmt.Errorf("the response does not come from a rollcall node: %w", cause))
}

// CodeOf returns the problem code of an error, or "" if it has no problem.
func CodeOf(err error) wire.Code {
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		return p.Code
	}
	return ""
}

// IsNotFound reports whether the requested lease, message or other resource does not exist.
func IsNotFound(err error) bool {
	code := CodeOf(err)
	return code == wire.CodeNotFound || code == wire.CodeLeaseNotFound || code == wire.CodeMessageNotFound
}

// IsDenied reports whether the token is missing, unknown or does not allow the request.
func IsDenied(err error) bool {
	code := CodeOf(err)
	return code == wire.CodeUnauthenticated || code == wire.CodeForbidden
}

// IsUntrusted reports whether the certificate of the endpoint is not trusted. Trying again
// does not help then.
func IsUntrusted(err error) bool {
	_, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok
}

// IsFailure reports whether a try failed because of the node: it gave no answer, or one
// that another node, or the same node later, would not give.
func IsFailure(err error) bool {
	if err == nil {
		return false
	}
	p, ok := errors.AsType[*wire.Problem](err)
	return !ok || p.Retryable || p.Status/100 != 4 || IsLockedOut(err) || p.Code == wire.CodeNotFound
}

// isSilence reports whether err means that the node sent no response.
func isSilence(err error) bool { return errors.As(err, new(*NoAnswerError)) }

// IsUnreachable reports whether no endpoint has responded.
func IsUnreachable(err error) bool { return isSilence(err) && CodeOf(err) == "" }

// IsRetryable reports whether the same request may succeed later or at another endpoint.
func IsRetryable(err error) bool {
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		return p.Retryable
	}
	if e, ok := errors.AsType[*StatusError](err); ok {
		return e.Status >= http.StatusInternalServerError || e.Status == http.StatusTooManyRequests
	}
	return IsUnreachable(err) && !IsUntrusted(err)
}

// IsDefinite reports whether trying again cannot help, not even at another endpoint: the
// request itself was refused, the certificate is not trusted, or the answer does not come
// from a rollcall node.
func IsDefinite(err error) bool {
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		return p.Status/100 == 4 && !p.Retryable
	}
	return !IsRetryable(err)
}

// hadNoEffect reports whether the request was certainly not carried out.
func hadNoEffect(err error) bool {
	switch CodeOf(err) {
	case wire.CodeOverloaded, wire.CodeRateLimited, wire.CodeQuotaExceeded, wire.CodeTooStale:
		return true
	}
	e, ok := errors.AsType[*NoAnswerError](err)
	return ok && neverSent(e.Err)
}

// neverSent reports whether the cause of a missing response is that there was no connection.
func neverSent(cause error) bool {
	op, ok := errors.AsType[*net.OpError](cause)
	return ok && op.Op == "dial" || errors.As(cause, new(notSentError)) ||
		IsUntrusted(cause) || errors.Is(cause, ErrNotHTTPS)
}

// wasRefused reports whether a try certainly did not take effect.
func wasRefused(err error) bool {
	if p, ok := errors.AsType[*wire.Problem](err); ok && p.Status/100 == 4 {
		return true
	}
	return hadNoEffect(err) || errors.Is(err, ErrBacklog)
}

// explainDial removes the URL from an error of http.Client, because the caller names the endpoint. It
// says what to do if a TLS handshake was answered in plain HTTP.
func explainDial(err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err
	}
	record, ok := errors.AsType[tls.RecordHeaderError](err)
	if ok && string(record.RecordHeader[:]) == "HTTP/" || errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%w: start it with --secret-file, or use http:// and no token (%w)", ErrNotHTTPS, http.ErrSchemeMismatch)
	}
	return err
}

// explainCertificate adds to the error of a verification what the user can do about it.
func explainCertificate(err error, pinned bool) error {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case isInvalid && invalid.Reason == x509.Expired:
		return fmt.Errorf("%w: check the clock of this machine, which shows %s, and the node's clock, or renew the node's --tls-cert (%w)",
			ErrCertificateTime, time.Now().UTC().Format(time.RFC3339), err)
	case isInvalid:
		return err
	case errors.As(err, new(x509.HostnameError)):
		return fmt.Errorf("%w: use one of the certificate's names, or add this one to the node's --allowed-hosts or --tls-cert", err)
	case pinned:
		return fmt.Errorf("%w: the token belongs to another cluster, or the secret was replaced and the token needs rollcall token repin; for a certificate of your own CA set ROLLCALL_CACERT (%w)",
			ErrForeignCA, err)
	}
	return fmt.Errorf("%w: set ROLLCALL_TOKEN to a token of this cluster, or ROLLCALL_CACERT to a file with its CA (%w)", ErrForeignCA, err)
}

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
	if isLimit(p) {
		p.RetryAfter = pause
	}
	return p
}

// isLimit reports whether a request was refused because of a rate limit or a quota.
func isLimit(err error) bool {
	return errors.Is(err, wire.CodeRateLimited) || errors.Is(err, wire.CodeQuotaExceeded)
}

// RetryAfter returns how long to wait after a request was refused because of a rate limit or
// a quota, at most a minute. It returns 0 for other errors.
func RetryAfter(err error) time.Duration {
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		return p.RetryAfter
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
const maxReportSubjects = 16

// ReportRefusal logs err if it is a refusal that needs somebody to act. It is for work in the
// background, whose errors no caller gets.
func (c *Client) ReportRefusal(work string, err error) {
	var message string
	switch {
	case err == nil:
		return
	case IsLockedOut(err):
		message = "the cluster refuses the client; retrying"
	case isLimit(err):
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
	suppressed, due := c.refusals.Allow(message)
	if !due {
		return
	}
	if suppressed > 0 {
		args = append(args, "suppressed", suppressed)
	}
	c.Log.Warn(message, args...)
}
