package registry

import "github.com/rollcall/rollcall/registry/core"

// Command is one request to the state machine. The set is closed. Each command declares its
// methods beside its type, and has a kind and a case in reader.command, both in this file.
type Command interface {
	// rules returns the rules level that introduced the command. Below it, the command gets
	// RulesTooOld, and must not be proposed: a node that lacks the level cannot decode it.
	rules() uint32
	// effect returns what the command may do to the persisted state.
	effect() effect
	// size returns an upper bound for the length of the encoding, in bytes.
	size() int
	// encode appends the kind and the fields.
	encode(dst []byte) []byte
	// decode reads the fields that follow the kind into a new command. It ignores its receiver.
	decode(r *reader, kind commandKind) Command
	// apply changes the state. It may depend on nothing but the state and the command.
	apply(s *State) Result
}

// effect is what a command may do to the persisted state.
type effect uint8

const (
	// keepsRecords leaves the records as they are. What must outlast a restart, such as a
	// renewal, is replayed from the log: see reader.isReplayed.
	keepsRecords effect = iota
	// changesRecords is accepted while disks are nearly full.
	changesRecords
	// growsState adds leases or messages, and is refused while disks are nearly full.
	growsState
)

// commandKind is the first byte of an encoded command.
type commandKind byte

// The kinds. The number of a kind never gets another meaning, since old logs hold it.
// A new kind goes at the end.
const (
	kindGrant commandKind = iota + 1
	kindRenew
	kindRenewNamed
	kindPatch
	kindLeave
	kindEvict
	kindExpire
	kindServe
	kindCheck
	kindHold
	kindRelease
	kindSend
	kindAck
	kindNack
	kindRequeue
	kindSetRules
	kindCreateToken
	kindRevokeToken
	kindSetQuotas
	kindEvictBy
	kindGrantDraining
	kindTxn
	kindRedeliver
	kindLimitNamespaces
	kindContend
	kindGrantBatch
	kindLeaveIdle
	kindDeliver
	kindAddTicketKey
	kindRevokeTicketKey
	kindLeaveFailed
	kindPing
	kindRecordRemoval
	kindCreateServiceToken
	kindSendAs
	kindDeliverAs
	kindLimitOwnerMail
	kindDeleteMail
	kindWriteIncidents
	kindWriteJob
	kindPutBan
	kindJoin
	kindDeleteMessage
	kindForgetOwner
	kindCreateDeviceToken
	kindNackWith
	kindDiscard
	kindSkipRevisions
)

func (k commandKind) append(dst []byte) []byte { return append(dst, byte(k)) }

// command decodes a command, or returns nil for an unknown kind. It is a switch because a call
// through a table or an interface would move every reader to the heap.
func (r *reader) command() Command {
	switch kind := commandKind(r.Byte()); kind {
	case kindGrant, kindGrantDraining:
		return new(Grant).decode(r, kind)
	case kindRenew:
		return new(Renew).decode(r, kind)
	case kindRenewNamed:
		return new(RenewNamed).decode(r, kind)
	case kindPatch:
		return new(Patch).decode(r, kind)
	case kindLeave, kindLeaveFailed:
		return new(Leave).decode(r, kind)
	case kindEvict, kindEvictBy:
		return new(Evict).decode(r, kind)
	case kindExpire:
		return new(Expire).decode(r, kind)
	case kindServe:
		return new(Serve).decode(r, kind)
	case kindCheck:
		return new(Check).decode(r, kind)
	case kindHold:
		return new(Hold).decode(r, kind)
	case kindRelease:
		return new(Release).decode(r, kind)
	case kindSend, kindSendAs:
		return new(Send).decode(r, kind)
	case kindAck:
		return new(Ack).decode(r, kind)
	case kindNack, kindNackWith:
		return new(Nack).decode(r, kind)
	case kindDiscard:
		return new(Discard).decode(r, kind)
	case kindRequeue:
		return new(Requeue).decode(r, kind)
	case kindSkipRevisions:
		return new(SkipRevisions).decode(r, kind)
	case kindSetRules:
		return new(SetRules).decode(r, kind)
	case kindCreateToken, kindCreateServiceToken, kindCreateDeviceToken:
		return new(CreateToken).decode(r, kind)
	case kindRevokeToken:
		return new(RevokeToken).decode(r, kind)
	case kindAddTicketKey:
		return new(AddTicketKey).decode(r, kind)
	case kindRevokeTicketKey:
		return new(RevokeTicketKey).decode(r, kind)
	case kindSetQuotas:
		return new(SetQuotas).decode(r, kind)
	case kindTxn:
		return new(Txn).decode(r, kind)
	case kindRedeliver:
		return new(Redeliver).decode(r, kind)
	case kindLimitNamespaces:
		return new(LimitNamespaces).decode(r, kind)
	case kindDeliver, kindDeliverAs:
		return new(Deliver).decode(r, kind)
	case kindLimitOwnerMail:
		return new(LimitOwnerMail).decode(r, kind)
	case kindDeleteMail, kindDeleteMessage:
		return new(DeleteMail).decode(r, kind)
	case kindForgetOwner:
		return new(ForgetOwner).decode(r, kind)
	case kindContend:
		return new(Contend).decode(r, kind)
	case kindGrantBatch:
		return new(GrantBatch).decode(r, kind)
	case kindJoin:
		return new(Join).decode(r, kind)
	case kindPing:
		return new(Ping).decode(r, kind)
	case kindLeaveIdle:
		return new(LeaveIdle).decode(r, kind)
	case kindWriteIncidents:
		return new(WriteIncidents).decode(r, kind)
	case kindWriteJob:
		return new(WriteJob).decode(r, kind)
	case kindPutBan:
		return new(PutBan).decode(r, kind)
	case kindRecordRemoval:
		return new(RecordRemoval).decode(r, kind)
	}
	return nil
}

// CommandSize returns an upper bound for the size of an encoded command, in bytes.
func CommandSize(c Command) int {
	if c == nil {
		return fixedSize
	}
	return c.size()
}

// GrowsState reports whether a command may add leases or messages.
func GrowsState(c Command) bool { return c != nil && c.effect() == growsState }

// ChangesRecords reports whether a command may change the persisted records. Renewals do not.
func ChangesRecords(c Command) bool { return c == nil || c.effect() != keepsRecords }

// applyCommand applies one command, if the cluster has reached its rules level.
func (s *State) applyCommand(c Command) Result {
	switch {
	case c == nil: // DecodeReplayed has skipped it
		return s.unchangedResult(core.OK)
	case s.core.Rules < c.rules():
		return s.unchangedResult(core.RulesTooOld)
	}
	return c.apply(s)
}

const (
	// commandOverhead is the approximate size of a command without its texts, in bytes.
	commandOverhead = 64
	// fixedSize bounds the size of a command that has no texts or lists from a client.
	fixedSize = 4 * commandOverhead
)

// namedSize bounds the size of a command whose only texts are a namespace and an id.
func namedSize(ns, id string) int { return commandOverhead + len(ns) + len(id) }
