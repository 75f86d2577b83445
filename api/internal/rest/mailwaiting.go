package rest

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// GetWaiting lists the messages that wait for an owner.
func (s *Mail) GetWaiting(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	return s.listWaiting(r, "waiting", mail.OwnerMailbox(r.ID))
}

// GetMailboxWaiting lists all pending messages of a mailbox, also those that a reader would not get yet.
// It delivers none of them.
func (s *Mail) GetMailboxWaiting(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	return s.listWaiting(r, "pending", r.ID)
}

// listWaiting returns a page of the pending messages of a mailbox. The cursors are valid only for listName.
func (s *Mail) listWaiting(r *exchange.Request, listName, mailbox string) (exchange.Response, error) {
	p, after, err := beginNumberedPage(s.Service, r, params.ListKey(listName).With(r.NS, r.ID))
	if err != nil {
		return exchange.Response{}, err
	}

	var waiting []mail.Message
	r.View(func(replica *registry.Replica, mono time.Duration) {
		waiting = replica.Mail().AllMessages(r.NS, mailbox, after, p.limit+1, replica.ClusterNow(mono))
	})
	fit := min(p.limit, countFitting(waiting))
	more := fit < len(waiting)
	waiting = waiting[:fit]

	if r.IsUnchanged(pageTag(p, waiting, more, tagWaiting)) {
		return exchange.Response{Status: http.StatusNotModified}, nil
	}

	var page render.WaitingPage
	if more {
		page.NextCursor = p.nextCursor(r, strconv.FormatUint(waiting[fit-1].Offset, 10))
	}
	page.Messages, err = s.ReadMessages(core.Identity{NS: r.NS, ID: mailbox}, waiting)
	return exchange.OK(page), err
}

// tagWaiting leaves out the time left, which changes with every request.
func tagWaiting(tag *params.ETag, m *mail.Message) {
	tag.Number(m.Offset)
	tag.Number(uint64(m.Attempts))
	tag.Text(strconv.FormatBool(m.Ordered))
	tag.Text(strconv.FormatBool(m.Blocking))
}

// GetOwnerMessage returns the state of a message to an owner, and the message while it waits.
func (s *Mail) GetOwnerMessage(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	box := core.Identity{NS: r.NS}
	var m mail.Message
	var known bool
	r.View(func(replica *registry.Replica, mono time.Duration) {
		if m, box.ID, known = replica.Mail().OwnerMessage(r.NS, r.ID, r.Message); m.State != mail.MessagePending {
			return
		}
		m.State = mail.MessageExpired // unless it has time left
		if next := replica.Mail().AllMessages(box.NS, box.ID, m.Offset-1, 1, replica.ClusterNow(mono)); len(next) > 0 && next[0].ID == m.ID {
			m = next[0]
		}
	})
	if !known {
		return exchange.Response{}, noOwnerMessage(r)
	}
	body := render.OwnerMessage{ID: render.UUID(m.ID), State: m.State.String()}
	if m.State != mail.MessagePending {
		return exchange.OK(body), nil
	}
	message, waits, err := s.ReadMessage(box, &m)
	if err == nil && !waits { // it has just ended
		r.Reading.Viewed = false
		return s.GetOwnerMessage(ctx, r)
	}
	body.Message = &message
	return exchange.OK(body), err
}

// DeleteOwnerMessage cancels a message to an owner. Repeating it gives the same state.
func (s *Mail) DeleteOwnerMessage(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	result, err := s.Commit(ctx, &registry.DeleteMail{NS: r.NS, Owner: r.ID, Message: new(r.Message)})
	if err == nil && result.Code == core.NoMessage {
		err = noOwnerMessage(r)
	} else if err == nil {
		err = problem.OfResult(&result, r.NS, r.ID, 0)
	}
	done := wire.Canceled{ID: render.UUID(r.Message)}
	if err == nil {
		done.State, done.Deleted, done.Revision = result.Mail.Message.State.String(), result.Mail.Acked, result.Revision
	}
	r.Audit("mail_delete", err, "ns", r.NS, "subject", "owner="+r.ID+" message="+done.ID, "deleted", done.Deleted)
	return exchange.OK(done), err
}

func noOwnerMessage(r *exchange.Request) error {
	return wire.NewProblem(wire.CodeMessageNotFound, fmt.Sprintf(
		"owner %s in namespace %q has no such message: rollcall mail list shows those that wait", problem.Quote(r.ID), r.NS))
}
