package rest

import (
	"context"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
)

// DeleteMail deletes up to mail.MaxDeleted messages of a mailbox, an owner or a sender.
func (s *Mail) DeleteMail(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := s.Access.AuthorizeNamespace(r.Caller, access.PermissionManageMail, r.NS); err != nil {
		return exchange.Response{}, err
	}
	c, field := r.Query.MailToDelete(r.NS)
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	var done wire.MailDeleted
	result, err := s.CommitFor(ctx, c, r.NS, "", 0)
	if err == nil {
		done = wire.MailDeleted{Deleted: result.Mail.Acked, Remaining: result.Mail.Pending, Revision: result.Revision}
	}
	r.Audit("mail_delete", err, "ns", r.NS, "subject", field+"="+r.Query.Text(field, params.IsAnything), "deleted", done.Deleted)
	return exchange.OK(done), err
}
