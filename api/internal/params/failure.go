package params

import (
	"strings"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// The names of a failure, as query parameters and as members of a frame.
const (
	Failed = "failed"
	Reason = "reason"
	Check  = "check"
)

// Failure reads whether a holder reports a failure, and why.
func (q *Query) Failure() (failed bool, reason string) {
	text, there := q.Get(Failed)
	failed, reason = text == "true", fitReason(q.Values.Get(Reason))
	switch {
	case there && !failed && text != "false":
		q.Fail(Failed, "failed %s: want true or false", problem.Quote(text))
	case !failed && reason != "":
		q.Fail(Reason, "reason needs failed=true: only a failure has a reason")
	}
	return failed, reason
}

// Failure reads whether a holder reports a failure, and why.
func (f *Members) Failure() (failed bool, reason string) {
	flag, _ := f.TakeKind(Failed, codec.Bool)
	text, _ := f.TakeKind(Reason, codec.Text)
	failed, reason = flag.Text == "true", fitReason(text.Text)
	if !failed && reason != "" {
		f.Fail(Reason, "needs failed: only a failure has a reason")
	}
	return failed, reason
}

// fitReason refuses no text, because the failure would go unreported.
func fitReason(text string) string { return strings.TrimSpace(wire.FitReason(text)) }

// check takes the result of a health check, or returns nil.
func (f *Members) check() (result *lease.CheckResult) {
	if v, found := f.TakeKind(Check, codec.Object); found {
		f.nested(Check, v, func(inner *Members) {
			status, _ := inner.Text("status", IsAnything)
			output, _ := inner.TakeKind("output", codec.Text)
			if result = new(lease.CheckResult); status == wire.CheckCritical {
				result.Critical, result.Output = true, fitReason(output.Text)
			} else if status != wire.CheckPassing {
				inner.Fail("status", "want critical or passing")
			}
		})
	}
	return result
}
