package rest

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// mailUsage has the largest senders and recipients of each namespace, in one order for all namespaces.
type mailUsage struct{ senders, recipients []mail.Usage }

// stepUsage makes a scanStep of a scan of senders or recipients.
func stepUsage(scan func(*mail.Reader, int, []mail.Usage) ([]mail.Usage, int, bool)) scanStep[mail.Usage] {
	return func(r *registry.Replica, from int, _ time.Duration, found []mail.Usage) ([]mail.Usage, int, bool) {
		return scan(r.Mail(), from, found)
	}
}

func scanMailUsage(node backend.Node) (all mailUsage, pause time.Duration) {
	positions := scanReplica(node, stepUsage((*mail.Reader).ScanSenders), func(u *mail.Usage) { all.senders = append(all.senders, *u) })
	owners := make(map[core.Identity]int) // indexes of all.recipients
	positions += scanReplica(node, stepUsage((*mail.Reader).ScanRecipients), func(u *mail.Usage) {
		if u.IsOwner {
			name := core.Identity{NS: u.NS, ID: u.Name}
			if i, known := owners[name]; known {
				all.recipients[i].Messages += u.Messages
				all.recipients[i].Bytes += u.Bytes
				return
			}
			owners[name] = len(all.recipients)
		}
		all.recipients = append(all.recipients, *u)
	})
	pause = time.Duration(positions)*pausePerMailbox + time.Duration(len(all.senders)+len(all.recipients))*pausePerListed
	return mailUsage{keepLargest(all.senders), keepLargest(all.recipients)}, pause
}

// keepLargest sorts rows by falling size, and returns the first wire.MaxLimit of each namespace.
func keepLargest(rows []mail.Usage) (largest []mail.Usage) {
	sorting.Func(rows, func(a, b mail.Usage) int {
		if a.Bytes != b.Bytes {
			return cmp.Compare(b.Bytes, a.Bytes)
		}
		return cmp.Or(strings.Compare(a.NS, b.NS), strings.Compare(a.Name, b.Name))
	})
	kept := make(map[string]int)
	for _, row := range rows {
		if kept[row.NS]++; kept[row.NS] <= wire.MaxLimit {
			largest = append(largest, row)
		}
	}
	return largest
}

// GetUsage lists the senders and recipients with the most mail, in the namespace that the query names
// or in all that the caller's token covers.
func (s *Mail) GetUsage(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	limit, named := r.Query.Limit(), r.Query.Values.Has(params.NS)
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	if named {
		if err := s.Access.AuthorizeNamespace(r.Caller, access.PermissionManageMail, r.NS); err != nil {
			return exchange.Response{}, err
		}
	}
	res, err := s.usage.resultFor(ctx, s.Service, r, 0)
	if err != nil {
		return exchange.Response{}, err
	}
	shown := func(ns string) bool { return r.Caller.CoversNamespace(ns) && (!named || ns == r.NS) }
	return exchange.OK(wire.MailUsage{
		Senders:    firstRows(res.value.senders, shown, limit, showSender),
		Recipients: firstRows(res.value.recipients, shown, limit, showRecipient),
		AgeMS:      res.ageMS(),
	}), nil
}

func firstRows[T any](rows []mail.Usage, shown func(ns string) bool, limit int, show func(*mail.Usage) T) []T {
	page := []T{}
	for i := 0; i < len(rows) && len(page) < limit; i++ {
		if shown(rows[i].NS) {
			page = append(page, show(&rows[i]))
		}
	}
	return page
}

func showSender(u *mail.Usage) wire.MailSender {
	return wire.MailSender{NS: u.NS, Sender: u.Name, Messages: u.Messages, Bytes: u.Bytes}
}

func showRecipient(u *mail.Usage) wire.MailRecipient {
	if u.IsOwner {
		return wire.MailRecipient{NS: u.NS, Owner: u.Name, Messages: u.Messages, Bytes: u.Bytes}
	}
	return wire.MailRecipient{NS: u.NS, Mailbox: u.Name, Messages: u.Messages, Bytes: u.Bytes}
}
