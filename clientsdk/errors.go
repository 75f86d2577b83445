package clientsdk

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

var (
	// ErrClosed is the error of calls after Close.
	ErrClosed = transport.ErrClosed

	// errNotMade is returned by the methods of a Client that New did not make.
	errNotMade = errors.New("this rollcall client is not initialized: call clientsdk.New")
)

// IsNoLeader reports whether the cluster had no leader or no quorum.
func IsNoLeader(err error) bool { return errors.Is(err, wire.CodeNoLeader) }

// IsDenied reports whether the token is missing, unknown or insufficient.
func IsDenied(err error) bool { return transport.IsDenied(err) }

// IsRetryable reports whether the request may succeed later, as after an outage or a rate limit. A failed
// write may still have taken effect.
func IsRetryable(err error) bool { return transport.IsRetryable(err) }

// causeUnknown stands in for the cause of an end whose record the cluster no longer keeps.
const causeUnknown = "unknown"

// The causes of a lease's end, for errors.Is.
var (
	ErrExpired  = errors.New("the lease expired")
	ErrLeft     = errors.New("the lease was released") // also by its own Leave
	ErrEvicted  = errors.New("the lease was evicted")
	ErrReplaced = errors.New("a newer epoch holds the id")
	ErrUnknown  = errors.New("the lease is no longer known")
)

var causeErrors = map[string]error{
	wire.CauseExpired:  ErrExpired,
	wire.CauseLeft:     ErrLeft,
	wire.CauseEvicted:  ErrEvicted,
	wire.CauseReplaced: ErrReplaced,
	causeUnknown:       ErrUnknown,
}

// LostError describes a lease that the cluster has ended. It wraps a cause, such as [ErrExpired].
type LostError struct {
	ID           string
	Epoch        uint64
	CurrentEpoch uint64            // of the id's new holder, or 0
	Certificate  *wire.Certificate // the end record, or nil
	Final        bool              // the client does not register the id again

	cause  string // such as wire.CauseExpired
	lapsed bool   // a node may have released the lease because its ticket had expired or was revoked
}

func (e *LostError) Error() string {
	text := fmt.Sprintf("lease %s, epoch %d: %v", e.ID, e.Epoch, e.Unwrap())
	if e.CurrentEpoch != 0 {
		text += fmt.Sprintf(" (epoch %d)", e.CurrentEpoch)
	}
	return text
}

// Unwrap returns the cause.
func (e *LostError) Unwrap() error {
	return cmp.Or(causeErrors[e.cause], ErrUnknown)
}

// mayReclaim reports whether the client registers the id again at once. It does so if the
// holder did not lose the id to anybody.
func (e *LostError) mayReclaim() bool {
	return e.cause == wire.CauseExpired || e.cause == causeUnknown || e.lapsed
}

// lostBy returns a *LostError if err means that the lease has ended, else nil.
func lostBy(err error, id string, epoch uint64) *LostError {
	p, ok := errors.AsType[*wire.Problem](err)
	if !ok {
		return nil
	}
	gone := &LostError{ID: id, Epoch: epoch, CurrentEpoch: p.CurrentEpoch, Certificate: p.Certificate}
	switch p.Code {
	case wire.CodeLeaseNotFound:
		gone.cause = causeUnknown
	case wire.CodeLeaseEnded:
		gone.cause = causeOf(p.Certificate)
	case wire.CodeSuperseded:
		gone.cause = wire.CauseReplaced
	default:
		return nil
	}
	return gone
}

func causeOf(c *wire.Certificate) string {
	if c == nil || causeErrors[c.Cause] == nil {
		return causeUnknown
	}
	return c.Cause
}
