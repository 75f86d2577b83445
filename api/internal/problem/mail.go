package problem

import (
	"fmt"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// OfDelivery returns the refusal of a message to an owner or a service, or nil. ownerLimit is
// that of registry.LimitOwnerMail.
func OfDelivery(result *registry.Result, c *registry.Deliver, ownerLimit uint64) error {
	switch result.Code {
	case core.MailboxFull:
		if c.Owner == "" {
			return wire.NewProblem(wire.CodeMailboxFull, fmt.Sprintf(
				"the cluster has no capacity for a copy of the message for each member of %q: acknowledge or delete mail (see rollcall mail usage), or raise --mail-bytes", c.Service))
		}
		return wire.NewProblem(wire.CodeMailboxFull, fmt.Sprintf(
			"too much mail is pending for owner %q in namespace %q (%d messages at most, --mailbox-messages, --mailbox-bytes), or in the cluster (--mail-bytes): "+
				"retry when a device has acknowledged some. Dead letters count too: see rollcall mailbox dead", c.Owner, c.NS, mail.MaxWaiting))
	case core.SenderFull:
		return wire.NewProblem(wire.CodeMailboxFull, fmt.Sprintf(
			"the messages from %s have used their share, 1/%d, of the mail that may be pending for owner %q: retry when a device has acknowledged some",
			Quote(c.Body.From), mail.SenderShare, c.Owner))
	case core.TooManyRecipients:
		return Invalid("service", "service: %q has more than %d people or %d leases, so nobody got the message: split it, or send to each owner",
			c.Service, mail.MaxRecipients, mail.MaxRecipientLeases)
	case core.OwnerMailFull:
		return overOwnerMail(c, "has sent too much in the last %d s that is not acknowledged yet (--owner-mail-bytes, %d, counts every copy): retry after that time",
			mail.CopyGraceMS/1000, ownerLimit)
	case core.OwnerWaitingFull:
		return overOwnerMail(c, "has too much mail waiting for other owners (half of --owner-mail-bytes, %d): retry when some is acknowledged or has expired, "+
			"or ask an operator to delete it with rollcall mail delete", ownerLimit)
	case core.OwnerMailTooLarge:
		return overOwnerMail(c, "has no space for a copy of this message for each recipient (--owner-mail-bytes, %d): send a smaller one, or raise the setting", ownerLimit)
	}
	return OfResult(result, c.NS, c.Owner+c.Service, 0)
}

// OverMailQuota returns the refusal of a message that does not fit into the quota of its namespace.
func OverMailQuota(ns string) error {
	return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf(
		"the mail quota of namespace %q is full: retry later, acknowledge or delete mail (see rollcall mail usage), or raise --namespace-mail-bytes", ns))
}

// OverMailBytes returns the refusal of a body that does not fit into the cluster's mail-bytes, or nil if it fits.
func OverMailBytes(totals mail.Totals, size int) error {
	const overhead = 512 // of a message and a new mailbox
	if totals.Bytes+uint64(size)+overhead <= totals.LimitBytes {
		return nil
	}

	shortage := wire.Shortage{
		Resource: wire.ResourceMailBytes, Refuses: wire.RefusesMail, SizeBytes: totals.LimitBytes,
		TakenBy: wire.TakenByMail, TakenBytes: totals.Bytes,
	}
	return wire.NewProblem(wire.CodeMailboxFull, advice.Shortage(shortage))
}

func overOwnerMail(c *registry.Deliver, format string, args ...any) error {
	return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf("owner %s in namespace %q ", Quote(c.Body.From), c.NS)+fmt.Sprintf(format, args...))
}
