package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"

	"github.com/rollcall/rollcall/api/wire"
)

// Errors makes and recognizes the errors that users of the SDK see. Package clientsdk declares them,
// because their types and documentation are part of its API. The methods say what an error means for
// a further try.
type Errors struct {
	Closed   error // the client was closed
	TooLarge error // a response exceeds Config.MaxAnswer
	NotHTTPS error // the node responded to a TLS handshake in plain text
	Left     error // a caller that cancels a request with this cause needs the same node again

	Explain func(error) error // wraps NotHTTPS around a failed dial where that applies

	NoAnswer   func(endpoint string, cause error) error // the endpoint sent no usable response
	AsNoAnswer func(error) (cause error, ok bool)

	Status   func(endpoint string, status int, body string) error // an error status without a problem
	AsStatus func(error) (status int, ok bool)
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
func (e *Errors) isSilence(err error) bool {
	_, ok := e.AsNoAnswer(err)
	return ok
}

// IsUnreachable reports whether no endpoint has responded.
func (e *Errors) IsUnreachable(err error) bool { return e.isSilence(err) && CodeOf(err) == "" }

// IsRetryable reports whether the same request may succeed later or at another endpoint.
func (e *Errors) IsRetryable(err error) bool {
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		return p.Retryable
	}
	if status, ok := e.AsStatus(err); ok {
		return status >= http.StatusInternalServerError || status == http.StatusTooManyRequests
	}
	return e.IsUnreachable(err) && !IsUntrusted(err)
}

// IsDefinite reports whether trying again cannot help, not even at another endpoint: the
// request itself was refused, the certificate is not trusted, or the answer does not come
// from a rollcall node.
func (e *Errors) IsDefinite(err error) bool {
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		return p.Status/100 == 4 && !p.Retryable
	}
	return !e.IsRetryable(err)
}

// HadNoEffect reports whether the request was certainly not carried out.
func (e *Errors) HadNoEffect(err error) bool {
	switch CodeOf(err) {
	case wire.CodeOverloaded, wire.CodeRateLimited, wire.CodeQuotaExceeded, wire.CodeTooStale:
		return true
	}
	cause, ok := e.AsNoAnswer(err)
	return ok && e.neverSent(cause)
}

// neverSent reports whether the cause of a missing response is that there was no connection.
func (e *Errors) neverSent(cause error) bool {
	op, ok := errors.AsType[*net.OpError](cause)
	return ok && op.Op == "dial" || errors.As(cause, new(*handshakeError)) || errors.As(cause, new(notSentError)) ||
		IsUntrusted(cause) || errors.Is(cause, e.NotHTTPS)
}

// wasRefused reports whether a try certainly did not take effect.
func (e *Errors) wasRefused(err error) bool {
	if p, ok := errors.AsType[*wire.Problem](err); ok && p.Status/100 == 4 {
		return true
	}
	return e.HadNoEffect(err) || errors.Is(err, ErrBacklog)
}
