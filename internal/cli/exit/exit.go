// Package exit defines the exit codes of rollcall, and maps errors to them.
package exit

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/rollcall/rollcall/api/wire"
)

// Exit codes. Scripts rely on them; docs/reference/cli.md lists them.
const (
	Done     = 0
	Failed   = 1
	Usage    = 2
	NotAlive = 3
	NoQuorum = 4

	// These two are above the codes that commands commonly use.
	NotAcquired = 75
	Lost        = 76
)

// Error is an error with an exit code. If Err is nil, the command exits with
// the code and prints no message.
type Error struct {
	Code int
	Err  error
}

func (e *Error) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// WithCode gives err an exit code. It returns nil if err is nil.
func WithCode(code int, err error) error {
	if err == nil {
		return nil
	}
	return &Error{code, err}
}

// Usagef returns an error for a wrong command line or setting.
func Usagef(format string, args ...any) error {
	return &Error{Code: Usage, Err: fmt.Errorf(format, args...)}
}

// NotAlivef returns an error for an id that is not alive.
func NotAlivef(format string, args ...any) error {
	return &Error{Code: NotAlive, Err: fmt.Errorf(format, args...)}
}

// Code returns the exit code of a command that ends with err.
func Code(err error) int {
	var (
		exit    *Error
		problem *wire.Problem
	)
	switch {
	case err == nil:
		return Done
	case errors.As(err, &exit):
		return exit.Code
	case errors.As(err, &problem) && problem.Code == wire.CodeNoLeader:
		return NoQuorum
	case problem != nil && problem.Code == wire.CodeInvalidRequest && problem.Reason != wire.ReasonPlainText:
		return Usage
	case problem != nil && (problem.Status == http.StatusNotFound || problem.Code == wire.CodeLeaseEnded):
		return NotAlive
	default:
		return Failed
	}
}
