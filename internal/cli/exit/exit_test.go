package exit

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestExitCodesOfProblems(t *testing.T) {
	for want, err := range map[int]error{
		Done:     nil,
		Failed:   errors.New("anything"),
		Usage:    fmt.Errorf("wrapped: %w", Usagef("x")),
		NotAlive: fmt.Errorf("wrapped: %w", &wire.Problem{Status: 410, Code: wire.CodeLeaseEnded}),
		NoQuorum: fmt.Errorf("wrapped: %w", &wire.Problem{Status: 503, Code: wire.CodeNoLeader}),
		7:        &Error{Code: 7},
	} {
		if got := Code(err); got != want {
			t.Errorf("%v: exit code %d, want %d", err, got, want)
		}
	}
	for _, test := range []struct {
		code    int
		problem *wire.Problem
	}{
		{NotAlive, &wire.Problem{Status: 404, Code: wire.CodeLeaseNotFound}},
		{Usage, &wire.Problem{Status: 400, Code: wire.CodeInvalidRequest}},
		{Failed, &wire.Problem{Status: 409, Code: wire.CodeSuperseded}},
		{Failed, &wire.Problem{Status: 410, Code: wire.CodeCompacted}}, // the events of that time are gone
	} {
		if got := Code(test.problem); got != test.code {
			t.Errorf("%v: exit code %d, want %d", test.problem, got, test.code)
		}
	}
}
