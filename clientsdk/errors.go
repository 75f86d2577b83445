package clientsdk

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

var (
	// ErrClosed is returned if the client was closed.
	ErrClosed = transport.ErrClosed

	// errNotMade is returned by the methods of a Client that New did not make.
	errNotMade = errors.New("this rollcall client is not initialized: call clientsdk.New")
	// ErrAnswerTooLarge is returned if an answer is larger than Config.MaxAnswer.
	ErrAnswerTooLarge = transport.ErrTooLarge
)

// NoAnswerError is returned if an endpoint gave no usable answer: it could not be reached,
// the time for the try ran out, the connection broke, or the answer does not come from a
// rollcall node. It is unknown whether the request took effect, unless it was never sent.
// Its fields are the string Endpoint and the error Err, which Unwrap returns. See [IsUnreachable].
type NoAnswerError = transport.NoAnswerError

// StatusError is returned if the answer has an error status but no rollcall problem. Most
// likely a proxy has answered. Its fields are the int Status, and the strings Endpoint and Body, the
// beginning of the answer's body. Error leaves out a body that is a page for browsers.
// [IsRetryable] is true for 429 and 5xx; [IsDenied] and [IsUnreachable] are never true.
type StatusError = transport.StatusError

// CodeOf returns the problem code of an error, or "" if the cluster did not answer with a
// problem. errors.AsType[*wire.Problem](err) returns the whole problem.
func CodeOf(err error) wire.Code { return transport.CodeOf(err) }

// IsNotFound reports whether the requested lease, message or other resource does not exist.
func IsNotFound(err error) bool {
	switch CodeOf(err) {
	case wire.CodeNotFound, wire.CodeLeaseNotFound, wire.CodeMessageNotFound:
		return true
	}
	return false
}

// IsEnded reports whether the lease has ended. The *wire.Problem has its certificate.
func IsEnded(err error) bool { return CodeOf(err) == wire.CodeLeaseEnded }

// IsSuperseded reports whether a newer epoch holds the id.
func IsSuperseded(err error) bool { return CodeOf(err) == wire.CodeSuperseded }

// IsTaken reports whether an exclusive registration was refused because the id was alive.
func IsTaken(err error) bool { return CodeOf(err) == wire.CodeIDTaken }

// IsNoLeader reports whether the cluster had no leader or no quorum for the request.
func IsNoLeader(err error) bool { return CodeOf(err) == wire.CodeNoLeader }

// IsTooStale reports whether the data of the node was older than the request allowed.
func IsTooStale(err error) bool { return CodeOf(err) == wire.CodeTooStale }

// IsCompacted reports whether the cluster no longer keeps the history that was asked for.
func IsCompacted(err error) bool { return CodeOf(err) == wire.CodeCompacted }

// IsInvalid reports whether the request itself is wrong. The *wire.Problem names the field.
func IsInvalid(err error) bool { return CodeOf(err) == wire.CodeInvalidRequest }

// IsDenied reports whether the token is missing, unknown or does not allow the request.
func IsDenied(err error) bool { return transport.IsDenied(err) }

// IsUnreachable reports whether no endpoint gave an answer.
func IsUnreachable(err error) bool { return transport.IsUnreachable(err) }

// IsRetryable reports whether the same request may succeed later or at another endpoint.
func IsRetryable(err error) bool { return transport.IsRetryable(err) }

// RetryAfter returns how long to wait after a request was refused because of a rate limit or
// a quota, at most a minute. It returns 0 for other errors.
func RetryAfter(err error) time.Duration { return transport.RetryAfter(err) }

// invalidField returns the problem of a request that the client refuses to send, because a
// field is wrong.
func invalidField(field, detail string) error {
	return &wire.Problem{
		Type: "/problems/" + string(wire.CodeInvalidRequest), Title: "Invalid request",
		Status: http.StatusBadRequest, Code: wire.CodeInvalidRequest, Detail: detail, Field: field,
	}
}

// Cause says why a lease ended. The value comes from its certificate.
type Cause string

// Causes of the end of a lease.
const (
	Expired  Cause = "expired"
	Left     Cause = "left"     // given back, by its holder or by another program that knew the epoch
	Evicted  Cause = "evicted"  // ended by an operator
	Replaced Cause = "replaced" // a newer epoch took the id
	Unknown  Cause = "unknown"  // the cluster no longer keeps the certificate
)

// Errors for the causes. errors.Is finds them in a *LostError with that cause.
var (
	ErrExpired  = errors.New("the lease expired")
	ErrLeft     = errors.New("the lease was released") // also [Lease.Err] after [Lease.Leave]
	ErrEvicted  = errors.New("the lease was evicted")
	ErrReplaced = errors.New("a newer epoch holds the id")
	ErrUnknown  = errors.New("the lease is no longer known")
)

var causeErrors = map[Cause]error{
	Expired: ErrExpired, Left: ErrLeft, Evicted: ErrEvicted, Replaced: ErrReplaced, Unknown: ErrUnknown,
}

// LostError says that the cluster has ended a lease, and why.
type LostError struct {
	ID           string
	Epoch        uint64 // the epoch that ended; 0 if the answer to its registration was lost
	Cause        Cause
	CurrentEpoch uint64            // the epoch that holds the id now; 0 if it is not known
	Certificate  *wire.Certificate // nil if the cluster sent none
	Final        bool              // the client does not register the id again

	lapsed bool // a node may have released the lease because its ticket had expired or was revoked
}

func (e *LostError) Error() string {
	text := fmt.Sprintf("lease %s, epoch %d: %v", e.ID, e.Epoch, e.Unwrap())
	if e.CurrentEpoch != 0 {
		text += fmt.Sprintf(" (epoch %d)", e.CurrentEpoch)
	}
	return text
}

// Unwrap returns the error for the cause, such as ErrExpired.
func (e *LostError) Unwrap() error {
	return cmp.Or(causeErrors[e.Cause], ErrUnknown)
}

// mayReclaim reports whether the client registers the id again at once. It does so if the
// holder did not lose the id to anybody.
func (e *LostError) mayReclaim() bool { return e.Cause == Expired || e.Cause == Unknown || e.lapsed }

// lostBy returns a *LostError if err means that the lease has ended, else nil.
func lostBy(err error, id string, epoch uint64) *LostError {
	p, ok := errors.AsType[*wire.Problem](err)
	if !ok {
		return nil
	}
	gone := &LostError{ID: id, Epoch: epoch, CurrentEpoch: p.CurrentEpoch, Certificate: p.Certificate}
	switch p.Code {
	case wire.CodeLeaseNotFound:
		gone.Cause = Unknown
	case wire.CodeLeaseEnded:
		gone.Cause = causeOf(p.Certificate)
	case wire.CodeSuperseded:
		gone.Cause = Replaced
	default:
		return nil
	}
	return gone
}

func causeOf(c *wire.Certificate) Cause {
	if c == nil || causeErrors[Cause(c.Cause)] == nil {
		return Unknown
	}
	return Cause(c.Cause)
}
