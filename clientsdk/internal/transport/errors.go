package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// Package clientsdk exports and documents these errors.
var (
	ErrClosed   = errors.New("rollcall client is closed")
	ErrTooLarge = errors.New("the response is too large")
	ErrNotHTTPS = errors.New("the node does not speak HTTPS")
)

// NoAnswerError says that an endpoint gave no usable response.
type NoAnswerError struct {
	Endpoint string
	Err      error
}

func (e *NoAnswerError) Error() string {
	return "no response from " + e.Endpoint + ": " + e.Err.Error()
}

// Unwrap returns the cause.
func (e *NoAnswerError) Unwrap() error { return e.Err }

// StatusError is a response with an error status but no problem.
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
