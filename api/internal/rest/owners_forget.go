package rest

import (
	"context"
	"fmt"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// DeleteOwner forgets an offline owner and its mail. For an unknown owner it deletes only the mail, if any.
func (s *Mail) DeleteOwner(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := s.Access.AuthorizeNamespace(r.Caller, access.PermissionManageMail, r.NS); err != nil {
		return exchange.Response{}, err
	}

	c := &registry.ForgetOwner{NS: r.NS, Owner: r.ID}
	if params.IsID(r.ID) == "" { // other text could name one of the registry's own mailboxes
		c.Mailbox = r.ID
	}
	result, err := s.CommitFor(ctx, c, r.NS, r.ID, 0)

	done := wire.Forgotten{Owner: r.ID}
	if err == nil {
		done.Forgotten = result.Code == core.OK && result.Mail.Pending == 0
		done.Deleted, done.Remaining, done.Revision = result.Mail.Acked, result.Mail.Pending, result.Revision
	} else if result.Code == core.Taken {
		err = ownerIsOnline(r.ID, &result)
	}
	r.Audit("owner_forget", err, "ns", r.NS, "subject", r.ID, "deleted", done.Deleted)
	return exchange.OK(done), err
}

func ownerIsOnline(owner string, result *registry.Result) error {
	p := wire.NewProblem(wire.CodeIDTaken, fmt.Sprintf(
		"owner %s is online with the device %s: stop the device and wait until its lease has ended, or end the lease with rollcall evict",
		problem.Quote(owner), problem.Quote(result.Lease.ID)))
	p.Holder = &wire.Holder{Epoch: result.Lease.Epoch, ExpiresInMS: max(0, result.RemainingMS)}
	return p
}
