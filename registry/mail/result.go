package mail

import "github.com/rollcall/rollcall/registry/core"

// Result is the outcome of a command.
type Result struct {
	Code     core.Code
	Revision uint64 // of the change, or of the registry if nothing changed
	Effect
}

// Effect is what an accepted command did to a mailbox.
type Effect struct {
	Message Message // of a Send or a Requeue
	Acked   int     // messages that an Ack or a Delete ended
	Nacked  int     // messages that a Nack changed, including Dead
	Dead    int     // messages that became dead letters by the Nack
	Pending int     // messages that are pending in the mailbox afterwards, or that a Delete has left
}

// Accepted reports whether the command was applied, now or before.
func (r *Result) Accepted() bool { return r.Code == core.OK || r.Code == core.Duplicate }

func (s *Store) result(code core.Code) Result { return Result{Code: code, Revision: s.core.Revision} }

func (s *Store) messageResult(code core.Code, b *mailbox, slot uint32) Result {
	return Result{
		Code:     code,
		Revision: s.core.Revision,
		Effect:   Effect{Message: s.describe(slot), Pending: len(b.pending)},
	}
}
