package rest

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// GetMailbox counts what is in a mailbox.
func (s *Mail) GetMailbox(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	var box mail.Mailbox
	r.View(func(replica *registry.Replica, mono time.Duration) {
		box = replica.Mail().Mailbox(r.NS, r.ID, replica.ClusterNow(mono))
	})
	return exchange.OK(wire.Mailbox{
		NS:          r.NS,
		ID:          r.ID,
		Pending:     box.Pending,
		Dead:        box.Dead,
		Bytes:       box.Bytes,
		OldestAgeMS: box.OldestAgeMS,
		LastOffset:  box.Last,
	}), nil
}

// GetMessage returns the state of one message.
func (s *Mail) GetMessage(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	var m mail.Message
	var known bool
	r.View(func(replica *registry.Replica, _ time.Duration) {
		m, known = replica.Mail().Message(r.NS, r.ID, r.Message)
	})
	if !known {
		return exchange.Response{}, problem.NoMessage(r.NS, r.ID)
	}
	return exchange.OK(wire.MessageStatus{
		ID: render.UUID(m.ID), Offset: m.Offset, State: m.State.String(), Attempts: m.Attempts,
	}), nil
}

// GetMessages returns the pending messages of a mailbox. With wait_ms it waits for one.
func (s *Mail) GetMessages(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	q := mailQuery{box: core.Identity{NS: r.NS, ID: r.ID}}
	q.after, q.limit, q.wait = r.Query.Integer(params.After, 0, wire.Unknown, 0), r.Query.Limit(), r.Query.Wait(0)
	delivers := !r.Query.Yes(params.Peek) && r.HTTP.Method != http.MethodHead
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	var err error
	if q.bytes, err = askedPageBytes(r.HTTP); err != nil {
		return exchange.Response{}, err
	}

	for range pageTries {
		page, err := s.awaitMail(ctx, r, &q)
		if err != nil {
			return exchange.Response{}, err
		}
		if err := s.Access.AuthorizeOwnID(r.Caller, access.PermissionReceive, r.ID); err != nil { // an instance may have the id by now
			return exchange.Response{}, err
		}
		if isLarge(page.Messages) {
			if err := r.Reserve(); err != nil {
				return exchange.Response{}, err
			}
		}
		letters, err := s.ReadMessages(q.box, page.Messages)
		if err != nil {
			return exchange.Response{}, err
		}
		if len(letters) == len(page.Messages) {
			if delivers {
				s.RecordRedelivery(ctx, r.Caller, q.box, page.Messages, func() {})
			}
			body := render.MailPage{Messages: letters, Next: page.Next, Gap: render.Gap(page.Gap), Restarted: q.restarted}
			return exchange.OK(body), nil
		}
	}
	return exchange.Response{}, fmt.Errorf("%w: the mailbox changes faster than it can be read", backend.ErrOverloaded)
}

// isLarge reports whether messages take more than a small response.
func isLarge(messages []mail.Message) bool {
	bytes := 0
	for i := range messages {
		bytes += int(messages[i].Size) + envelopeBytes
	}
	return bytes > budget.Small
}

// pageTries is how often a page of a mailbox is read again because messages ended before
// their bodies were fetched. Without those messages the page would show a state that the
// mailbox never had: one ack ends all the messages that it names at once.
const pageTries = 10

// mailQuery is the decoded query of a request for messages.
type mailQuery struct {
	box   core.Identity
	after uint64
	limit int
	bytes int // see wire.HeaderPageBytes
	wait  time.Duration

	restarted bool // after was an offset that this mailbox never had, and is 0 instead
}

// GetDeadLetters lists the dead letters of a mailbox.
func (s *Mail) GetDeadLetters(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	p, after, err := beginNumberedPage(s.Service, r, params.ListKey("dead").With(r.NS, r.ID))
	if err != nil {
		return exchange.Response{}, err
	}
	dead, more := s.viewDead(r, after, p.limit)
	tag := pageTag(p, dead, more, func(tag *params.ETag, m *mail.Message) {
		tag.Number(m.Offset)
		tag.Number(uint64(m.Attempts))
	})
	if r.IsUnchanged(tag) {
		return exchange.Response{Status: http.StatusNotModified}, nil
	}
	letters, err := s.ReadMessages(core.Identity{NS: r.NS, ID: r.ID}, dead)
	body := render.DeadPage{Messages: letters}
	if more {
		next := strconv.FormatUint(dead[len(dead)-1].Offset, 10)
		body.NextCursor = p.nextCursor(r, next)
	}
	return exchange.OK(body), err
}

// viewDead returns the dead letters of a page, and whether there are more.
func (s *Mail) viewDead(r *exchange.Request, after uint64, limit int) (dead []mail.Message, more bool) {
	r.View(func(replica *registry.Replica, _ time.Duration) {
		dead = replica.Mail().DeadLetters(r.NS, r.ID, after, limit+1)
	})
	fit := min(limit, countFitting(dead))
	return dead[:fit], len(dead) > fit
}

// awaitMail returns a page with at least one message, or the page at the end of the wait.
// A gap alone does not end the wait, because the reader would get it again at once.
func (s *Mail) awaitMail(ctx context.Context, r *exchange.Request, q *mailQuery) (page mail.Page, err error) {
	err = longPoll(ctx, s.Service, r, q.box, q.wait, func(ctx context.Context) (bool, uint64) {
		page = s.readMail(ctx, r, q)
		return len(page.Messages) > 0, page.DueMS
	})
	// A replica that lags may show a strict or blocking message whose successors were handled already.
	if n := len(page.Messages); err == nil && n > 0 && page.Messages[n-1].IsBarrier() {
		err = s.AwaitConsistency(ctx, backend.Linearizable)
		page, _ = s.viewMail(r, q)
	}
	return page, err
}

// readMail returns a page of a mailbox. A reader that stands at an offset which the
// mailbox never gave has it from an earlier cluster, or from a node that is ahead of
// this one. Once a quorum has said which, it reads from the oldest message.
func (s *Mail) readMail(ctx context.Context, r *exchange.Request, q *mailQuery) mail.Page {
	page, beyond := s.viewMail(r, q)
	if !beyond || s.AwaitConsistency(ctx, backend.Linearizable) != nil {
		return page
	}
	if page, beyond = s.viewMail(r, q); beyond {
		q.after, q.restarted = 0, true
		page, _ = s.viewMail(r, q)
	}
	return page
}

// viewMail returns a page that is not too large, and whether the mailbox ends before
// the offset that was asked after.
func (s *Mail) viewMail(r *exchange.Request, q *mailQuery) (page mail.Page, beyond bool) {
	r.Reading.Viewed = false // the answer has the revision of the last view
	status := s.Node.Status()
	r.View(func(replica *registry.Replica, mono time.Duration) {
		beyond = q.after > replica.Mail().LastOffset(q.box.NS, q.box.ID)
		page = ops.PendingMessages(replica, mono, status, q.box, q.after, q.limit)
		if fit := min(countFitting(page.Messages), countWithin(page.Messages, q.bytes, envelopeBytes)); fit < len(page.Messages) {
			page = ops.PendingMessages(replica, mono, status, q.box, q.after, fit)
		}
	})
	return page, beyond
}
