package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// ForgetOwner deletes the mail that waits for an offline owner, and then its last-seen time and its chosen
// status. Result.Mail counts as for DeleteMail. While mail is left for another command, the owner stays
// listed, so that an operator sees that the work is unfinished. There is no event.
//
// The codes are OK, Duplicate if the owner had no last-seen time, Taken with its oldest device if it has
// one, Busy and RulesTooOld.
type ForgetOwner struct {
	NS, Owner string
	Mailbox   string // an id whose mail goes too, unless it belongs to somebody else; it may be empty
}

func (*ForgetOwner) rules() uint32  { return core.ForgetRules }
func (*ForgetOwner) effect() effect { return changesRecords }
func (c *ForgetOwner) size() int    { return namedSize(c.NS, c.Owner) + len(c.Mailbox) }

func (c *ForgetOwner) encode(dst []byte) []byte {
	dst = kindForgetOwner.append(dst)
	dst = record.AppendString(dst, c.NS)
	dst = record.AppendString(dst, c.Owner)
	return record.AppendString(dst, c.Mailbox)
}

func (*ForgetOwner) decode(r *reader, _ commandKind) Command {
	return &ForgetOwner{
		NS:      r.Text(),
		Owner:   r.Text(),
		Mailbox: r.Text(),
	}
}

func (c *ForgetOwner) apply(s *State) Result {
	owner := s.presence.Find(c.NS, c.Owner)
	if len(owner.Devices) > 0 {
		slot, _ := s.leases.FindEpoch(owner.Devices[0])
		return s.presentLease(core.Taken, slot)
	}

	r := newMailResult(s.mail.DeleteAbandoned(c.NS, c.Owner, s.mailboxOfOwner(c)))
	if r.Code != core.OK {
		return r
	}

	switch {
	case !owner.WasSeen():
		r.Code = core.Duplicate
	case r.Mail.Pending == 0:
		s.core.NextRevision() // so that a read can wait for the change
		s.presence.Forget(owner)
		r.Revision = s.core.Revision
	}
	return r
}

// mailboxOfOwner returns c.Mailbox, or "" if the live or last lease of that id is not the owner's.
func (s *State) mailboxOfOwner(c *ForgetOwner) string {
	if _, alive := s.leases.FindID(c.NS, c.Mailbox); alive {
		return ""
	}
	if last := s.history.NewestEnd(c.NS, c.Mailbox); last != nil {
		if spec, _ := last.Spec(); spec.Owner != c.Owner {
			return ""
		}
	}
	return c.Mailbox
}
