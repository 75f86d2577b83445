package problem

import (
	"errors"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/wire"
)

// Cause says why a request was refused, for the metrics. It is the problem's code, unless that
// code would make an operator look for the wrong fault.
type Cause string

// The causes that are not codes.
const (
	DiskFull     Cause = "disk_full"     // instead of overloaded
	ShuttingDown Cause = "shutting_down" // instead of overloaded
	Canceled     Cause = "canceled"      // instead of no_leader or too_stale: the client did not wait
)

// Causes returns all causes.
func Causes() []Cause {
	causes := []Cause{DiskFull, ShuttingDown, Canceled}
	for _, code := range wire.Codes() {
		causes = append(causes, Cause(code))
	}
	return causes
}

// CauseOf returns the cause of an error whose problem has that code.
func CauseOf(err error, code wire.Code, by Request) Cause {
	switch {
	case errors.Is(err, backend.ErrDiskFull):
		return DiskFull
	case errors.Is(err, backend.ErrShuttingDown):
		return ShuttingDown
	case by.ClientGone && (code == wire.CodeNoLeader || code == wire.CodeTooStale):
		return Canceled
	}
	return Cause(code)
}
