package problem

import "github.com/rollcall/rollcall/api/wire"

// LocalOnly is the refusal of a node that has neither a secret nor the setting insecure. It adds both cures to the cause.
func LocalOnly(cause string) *wire.Problem {
	p := wire.NewProblem(wire.CodeForbidden, cause+`: run "rollcall secret new --out cluster.secret" and restart the node with --secret-file cluster.secret, `+
		"or restart it with --insecure (ROLLCALL_INSECURE=true) to give all rights to everybody who reaches it")
	p.Reason = wire.ReasonLocalOnly
	return p
}
