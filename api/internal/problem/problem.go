// Package problem builds the errors that clients see (RFC 9457), and keeps tokens out of
// their text.
package problem

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"regexp"
	"runtime/debug"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/trace"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/watch"
)

// FieldBody is the field of a problem with the body as a whole.
const FieldBody = codec.WholeBody

// FieldQuery is the field of a problem with the query as a whole.
const FieldQuery = "query"

// Invalid returns an invalid_request problem of that field.
func Invalid(field, format string, args ...any) *wire.Problem {
	p := wire.NewProblem(wire.CodeInvalidRequest, fmt.Sprintf(format, args...))
	p.Field = field
	return p
}

// WithSubcode sets the subcode of p, and returns p.
func WithSubcode(subcode wire.Subcode, p *wire.Problem) *wire.Problem {
	p.Subcode = subcode
	return p
}

// TooLarge returns the problem for a body beyond a limit. source names the setting.
func TooLarge(limit int64, source string) *wire.Problem {
	p := wire.NewProblem(wire.CodeTooLarge, fmt.Sprintf("the body is larger than %d bytes (%s)", limit, source))
	p.LimitBytes = limit
	return p
}

// UnreadableBody returns the error for a body that was cut off.
func UnreadableBody(err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}
	return WithSubcode(wire.SubcodeIncompleteBody, Invalid(FieldBody, "the body could not be read to its end: %v", err))
}

// NothingHere returns the problem for an unknown path.
func NothingHere(path string) *wire.Problem {
	detail := "unknown path " + Quote(path) + "; the API is described at " + wire.PathOpenAPI
	return WithSubcode(wire.SubcodeUnknownPath, wire.NewProblem(wire.CodeNotFound, detail))
}

// RateLimitError is a problem together with its Retry-After.
type RateLimitError struct {
	*wire.Problem
	Wait time.Duration
}

func (e *RateLimitError) Unwrap() error { return e.Problem }

// RateLimited returns a problem that tells the client how long to wait.
func RateLimited(wait time.Duration, detail string) error {
	return &RateLimitError{wire.NewProblem(wire.CodeRateLimited, detail), wait}
}

// Request identifies the request that a problem answers, for the log and the metrics.
type Request struct {
	RequestID, Method, Path string
	Trace                   trace.Parent
	ClientGone              bool
}

// Of returns the problem that tells the client of an error. Errors without a
// code of their own are logged and become an internal error. Its texts are short, and quote no ping key.
func Of(log *slog.Logger, err error, by Request) *wire.Problem {
	p := problemOf(log, err, by)
	if len(p.Detail) <= maxText && len(p.Field) <= maxQuoted && !strings.Contains(p.Detail+p.Field, wire.PingKeyPrefix) {
		return p
	}
	short := *p // p may be shared
	short.Detail, short.Field = RedactTokens(Shorten(p.Detail)), RedactTokens(shorten(p.Field, maxQuoted))
	return &short
}

func problemOf(log *slog.Logger, err error, by Request) *wire.Problem {
	var p *wire.Problem
	var c *watch.CompactedError
	switch {
	case errors.As(err, &p):
		return p
	case errors.As(err, &c):
		return compactedProblem(c)
	case errors.Is(err, backend.ErrOverloaded):
		return wire.NewProblem(wire.CodeOverloaded, err.Error())
	case errors.Is(err, backend.ErrTooStale):
		return wire.NewProblem(wire.CodeTooStale, err.Error())
	case errors.Is(err, backend.ErrUnknownNode):
		return wire.NewProblem(wire.CodeNotFound, err.Error())
	case errors.Is(err, backend.ErrRefused):
		return Invalid("id", "%v", err)
	case errors.Is(err, backend.ErrNoLeader), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return wire.NewProblem(wire.CodeNoLeader, noQuorum(by.Method)+": "+err.Error())
	}
	by.Trace.Logger(log).Error("request failed", "request_id", RedactTokens(by.RequestID), "method", by.Method, "path", Shorten(RedactTokens(by.Path)), "error", err)
	return wire.NewProblem(wire.CodeInternal, "the node failed; for the cause, search its log for this response's "+wire.HeaderRequestID)
}

// Encode returns a problem as JSON. It logs a failure.
func Encode(log *slog.Logger, p *wire.Problem) []byte {
	body, err := codec.EncodeJSON(p)
	if err != nil {
		log.Error("encode problem", "error", err)
	}
	return body
}

// noQuorum returns the detail of a problem when no quorum answered in time: only a
// write may still take effect.
func noQuorum(method string) string {
	if method == http.MethodGet || method == http.MethodHead {
		return "no quorum responded in time"
	}
	return "no quorum responded in time, so this may or may not have taken effect"
}

// compactedProblem returns the problem for a position whose later events are no longer
// kept.
func compactedProblem(err *watch.CompactedError) *wire.Problem {
	text := "events after revision %d are no longer all kept: start again without a revision"
	if err.Oldest > 0 && err.After >= err.Oldest {
		text = "revision %d is unknown to this cluster, so it comes from another cluster or from data that was lost: start again without a revision"
	}
	p := wire.NewProblem(wire.CodeCompacted, fmt.Sprintf(text, err.After))
	p.OldestRevision = err.Oldest
	return p
}

// IsCompacted reports whether err wraps a [watch.CompactedError].
func IsCompacted(err error) bool { return errors.As(err, new(*watch.CompactedError)) }

// PanicError turns a recovered value into an error with the stack of the panic.
func PanicError(p any) error { return fmt.Errorf("panic: %v\n%s", p, debug.Stack()) }

// LogPanic recovers from a panic and logs it, as package http does for handlers.
// Deferred by a goroutine, it keeps the panic from ending the process.
func LogPanic(log *slog.Logger, what string) {
	if p := recover(); p != nil {
		log.Error(what+" failed", "error", PanicError(p))
	}
}

// Quote quotes a text of a client for a message: valid UTF-8, not too long, and without tokens.
func Quote(text string) string {
	text = RedactTokens(text)
	if len(text) > maxQuoted {
		text = text[:maxQuoted] + "…"
	}
	return `"` + strings.ToValidUTF8(text, "?") + `"`
}

// The most bytes of a quotation, and of a whole message.
const (
	maxQuoted = 100
	maxText   = 600
)

// Shorten cuts the middle out of a message that is too long for a refusal or a log line, which
// happens only if it quotes a client. The beginning says what is wrong, and the end what to do.
func Shorten(text string) string { return shorten(text, maxText) }

func shorten(text string, most int) string {
	if len(text) <= most {
		return text
	}
	if text = RedactTokens(text); len(text) <= most { // a token that is cut would not be found later
		return text
	}
	keep := most / 3
	return strings.ToValidUTF8(text[:keep]+"…"+text[len(text)-keep:], "")
}

// secretPrefix begins the secret of the nodes, which a user may mistake for a token.
const secretPrefix = "rcsecret_"

// tokenPattern matches the text of a token or a secret, also one whose end is cut off.
var tokenPattern = regexp.MustCompile(`(?:` + wire.TokenPrefix + `[a-z0-9]{1,16}_|` + secretPrefix + `)[a-z2-7]{40}[a-z0-9_]*`)

// pingKeyPattern matches the text of a ping key, which, unlike a token, belongs in a URL.
var pingKeyPattern = regexp.MustCompile(wire.PingKeyPrefix + `pk[a-z2-7]{10}_[a-z2-7]+`)

// jwtPattern matches a JWT whose signature is as long as those of tickets. That is longer than any id.
var jwtPattern = regexp.MustCompile(`eyJ[\w-]{16,}\.ey[\w-]{24,}\.[\w-]{86,}`)

// FindJWTs returns the parts of a text that look like tickets.
func FindJWTs(text string) []string {
	if !strings.Contains(text, ".ey") {
		return nil
	}
	return jwtPattern.FindAllString(text, -1)
}

// RedactTokens removes tokens, tickets and ping keys from a text that a client has sent.
func RedactTokens(text string) string {
	for _, jwt := range FindJWTs(text) {
		text = strings.Replace(text, jwt, "[ticket]", 1)
	}
	return pingKeyPattern.ReplaceAllLiteralString(tokenPattern.ReplaceAllLiteralString(text, "[token]"), "[ping key]")
}

// ContainsToken reports whether text has a token or a secret in it.
func ContainsToken(text string) bool {
	return (strings.Contains(text, wire.TokenPrefix) || strings.Contains(text, secretPrefix)) && tokenPattern.MatchString(text)
}
