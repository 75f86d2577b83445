package problem

import (
	"fmt"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// OfDelivery returns the refusal of a message to an owner or a service, or nil.
func OfDelivery(result *registry.Result, c *registry.Deliver) error {
	switch result.Code {
	case registry.MailboxFull:
		if c.Owner == "" {
			return wire.NewProblem(wire.CodeMailboxFull, fmt.Sprintf(
				"the cluster has no capacity for a copy of the message for each member of %q: acknowledge mail, or raise --mail-bytes", c.Service))
		}
		return wire.NewProblem(wire.CodeMailboxFull, fmt.Sprintf(
			"too much mail waits for owner %q in namespace %q (%d messages at most, --mailbox-messages, --mailbox-bytes), or in the cluster (--mail-bytes): "+
				"retry when a device has acknowledged some", c.Owner, c.NS, registry.MaxWaiting))
	case registry.SenderFull:
		return wire.NewProblem(wire.CodeMailboxFull, fmt.Sprintf(
			"the messages from %s use their share, 1/%d, of what may wait for owner %q: retry when a device has acknowledged some",
			Quote(c.Body.From), registry.SenderShare, c.Owner))
	case registry.TooManyRecipients:
		return Invalid("service", "service: %q has more than %d people or %d leases, so nobody got the message: split it, or send to each owner",
			c.Service, registry.MaxRecipients, registry.MaxRecipientLeases)
	case registry.Busy:
		return fmt.Errorf("%w: too many messages are being copied at once", backend.ErrOverloaded)
	}
	return OfResult(result, c.NS, c.Owner, 0)
}
