package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// SendMessage puts the message that f, a wire.NewMessage, describes into a mailbox.
func (s *Service) SendMessage(ctx context.Context, who access.Caller, ns, to string, f *params.Members) (wire.Sent, error) {
	c := f.Message(s.Limits.MaxMessage)
	if err := f.Done(); err != nil {
		return wire.Sent{}, err
	}
	if err := s.Access.RefuseTicket(who, access.PermissionSend, "messages to an id instead of an owner or a service"); err != nil {
		return wire.Sent{}, err
	}
	if err := s.Access.AuthorizeSendTo(who, ns, to); err != nil {
		return wire.Sent{}, err
	}
	from, err := s.Access.StampSender(who, ns, c.Body.From)
	if err != nil {
		return wire.Sent{}, err
	}
	c.Body.From = from
	if err := s.admitOrder(who, ns, &c); err != nil {
		return wire.Sent{}, err
	}
	c.NS, c.ID = ns, to
	c.Sender = who.Sender(c.Body.From)
	result, err := s.Commit(ctx, &c)
	if err == nil {
		err = cmp.Or(s.overMailQuota(ns, &result), s.overMailBytes(&c.Body, &result), problem.OfResult(&result, ns, to, 0))
	}
	if err != nil {
		return wire.Sent{}, err
	}
	return render.Sent(&result), nil
}

// DeliverMessage copies the message that f, a wire.NewMessage, describes to the devices of an
// owner or, if owner is "", to the members of a service.
func (s *Service) DeliverMessage(ctx context.Context, who access.Caller, ns, owner, service string, f *params.Members) (wire.Delivered, error) {
	m := f.Message(s.Limits.MaxMessage)
	if err := f.Done(); err != nil {
		return wire.Delivered{}, err
	}
	if err := s.Access.AuthorizeRecipient(who, ns, owner, service); err != nil {
		return wire.Delivered{}, err
	}
	from, err := s.Access.StampSender(who, ns, m.Body.From)
	if err != nil {
		return wire.Delivered{}, err
	}
	m.Body.From = from
	if err := s.admitOrder(who, ns, &m); err != nil {
		return wire.Delivered{}, err
	}
	if err := s.admitRoomMessage(ctx, who, ns, service); err != nil {
		return wire.Delivered{}, err
	}
	c := &registry.Deliver{
		NS: ns, Owner: owner, Service: service, Message: m.Message, TTL: m.TTL, Body: m.Body, Sender: who.Sender(from),
		Strict: m.Strict, After: m.After,
	}
	result, err := s.Commit(ctx, c)
	if err == nil {
		err = s.refusedDelivery(c, &result)
	}
	if err != nil {
		return wire.Delivered{}, err
	}
	online := owner != "" && who.HasTicket() && s.presenceOf(ns, owner).Online
	return who.VisibleDelivery(owner, online, render.Delivered(c.Message, &result)), nil
}

// admitOrder refuses strict from a ticket or a device, whose holder could block other people's mailboxes with it.
func (s *Service) admitOrder(who access.Caller, ns string, m *registry.Send) error {
	if !m.Strict {
		return nil
	}

	const what = "strict messages"
	return cmp.Or(s.Access.RefuseTicket(who, access.PermissionSend, what), s.Access.RefuseDevice(who, access.PermissionSend, ns, what))
}

// refusedDelivery returns the problem for a Deliver that this node has applied, or nil.
func (s *Service) refusedDelivery(c *registry.Deliver, result *registry.Result) error {
	if result.Code == core.OK {
		return nil
	}
	if c.Owner != "" { // only mail-bytes refuses a message to a service, and its problem explains the copies
		if err := s.overMailBytes(&c.Body, result); err != nil {
			return err
		}
	}

	var limit uint64
	s.Node.View(func(r *registry.Replica, _ time.Duration) { limit = r.Policy().OwnerMailLimit() })
	return cmp.Or(s.overMailQuota(c.NS, result), problem.OfDelivery(result, c, limit))
}

// overMailBytes returns the problem for a send that the cluster's mail-bytes has refused, or nil. A full
// mailbox has the same code.
func (s *Service) overMailBytes(body *mail.Body, result *registry.Result) error {
	if result.Code != core.MailboxFull {
		return nil
	}

	var totals mail.Totals
	s.Node.View(func(r *registry.Replica, _ time.Duration) { totals = r.Mail().Totals() })
	return problem.OverMailBytes(totals, len(body.Data))
}

// overMailQuota returns the problem for a send that was refused with OverQuota, or nil.
func (s *Service) overMailQuota(ns string, result *registry.Result) error {
	if result.Code != core.OverQuota {
		return nil
	}
	return cmp.Or(s.overNamespaceLimit(ns, result), problem.OverMailQuota(ns))
}

// AckMessages ends the messages that f, a wire.Ack, names: they were dealt with. The
// epoch is that of f, or fence where f has none.
func (s *Service) AckMessages(ctx context.Context, ns, id string, fence uint64, f *params.Members) (wire.Acked, error) {
	c := f.Ack()
	if err := f.Done(); err != nil {
		return wire.Acked{}, err
	}
	c.NS, c.ID, c.Epoch = ns, id, cmp.Or(c.Epoch, fence)
	result, err := s.CommitFor(ctx, &c, ns, id, c.Epoch)
	if err != nil {
		return wire.Acked{}, err
	}
	return wire.Acked{Acked: result.Mail.Acked, Pending: result.Mail.Pending, Revision: result.Revision}, nil
}

// NackMessages gives back the messages that f, a wire.Nack, names, to be delivered
// again. The epoch is that of f, or fence where f has none.
func (s *Service) NackMessages(ctx context.Context, ns, id string, fence uint64, f *params.Members) (wire.Nacked, error) {
	c := f.Nack()
	if err := f.Done(); err != nil {
		return wire.Nacked{}, err
	}

	if err := s.fitNackToRules(ctx, &c); err != nil {
		return wire.Nacked{}, err
	}

	c.NS, c.ID, c.Epoch = ns, id, cmp.Or(c.Epoch, fence)
	result, err := s.CommitFor(ctx, &c, ns, id, c.Epoch)
	if err != nil {
		return wire.Nacked{}, err
	}
	m := result.Mail
	return wire.Nacked{Nacked: m.Nacked, Dead: m.Dead, Pending: m.Pending, Revision: result.Revision}, nil
}

// fitNackToRules removes the options of a nack below their rules level, where every nack is unordered and
// the fifth gives up. After a refusal, the reader would get the message again for ever.
func (s *Service) fitNackToRules(ctx context.Context, c *registry.Nack) error {
	if !c.GiveUp && !c.Unordered {
		return nil
	}

	reached, err := s.hasRules(ctx, core.ReliableMailRules)
	if !reached {
		c.GiveUp = false
		c.Unordered = false
	}
	return err
}

// ShortestWait is how long a reader sleeps at least until a nacked message is due again,
// which is only known roughly.
const ShortestWait = 5 * time.Millisecond

// PendingMessages reads a page of a mailbox, without the messages whose time is over.
//
// A replica that lags, or whose process was paused, underestimates the cluster time. The wall clock says by how
// much, but counts only up to the replica's staleness, because it may be wrong. Cluster time may also have stood
// still for lack of a leader. So such a replica reports no gap for an overdue message, and ends the page before it.
func PendingMessages(r *registry.Replica, mono time.Duration, status backend.Status, box core.Identity, after uint64, limit int) mail.Page {
	now, lag := r.ClusterNow(mono), time.Now().UnixMilli()-r.WallNow(mono)
	if status.StalenessKnown {
		if status.Staleness <= usualStaleness {
			return r.Mail().TimelyMessages(box.NS, box.ID, after, limit, now)
		}
		lag = min(lag, (status.Staleness - usualStaleness).Milliseconds())
	}
	now += uint64(max(0, lag))
	page := r.Mail().TimelyMessages(box.NS, box.ID, after, limit, now)
	for i, m := range r.Mail().Messages(box.NS, box.ID, after, limit+1, now).Messages {
		if i == len(page.Messages) || page.Messages[i].ID != m.ID {
			certain := r.Mail().Messages(box.NS, box.ID, after, i, now)
			certain.DueMS = uint64(usualStaleness.Milliseconds())
			return certain
		}
	}
	return page
}

// usualStaleness is a few pulses. Below it the wall clock has no effect on messages.
const usualStaleness = 300 * time.Millisecond

// ReadMessages fetches the bodies of messages that a view returned. It leaves out
// messages that have ended since.
func (s *Service) ReadMessages(box core.Identity, messages []mail.Message) ([]wire.Message, error) {
	all := make([]wire.Message, 0, len(messages))
	for i := range messages {
		m, there, err := s.ReadMessage(box, &messages[i])
		if err != nil {
			return nil, err
		}
		if there {
			all = append(all, m)
		}
	}
	return all, nil
}

// ReadMessage returns a message with its body, or false when the message has ended.
func (s *Service) ReadMessage(box core.Identity, m *mail.Message) (wire.Message, bool, error) {
	record, found, err := s.Node.Record(record.KindBody, m.Key[:])
	if err == nil && !found {
		return wire.Message{}, false, s.checkMissing(box, m)
	}
	if err != nil {
		return wire.Message{}, false, fmt.Errorf("read the body of message %s: %w", render.UUID(m.ID), err)
	}
	body, err := mail.DecodeBody(record)
	if err != nil {
		return wire.Message{}, false, fmt.Errorf("decode the body of message %s: %w", render.UUID(m.ID), err)
	}
	shown := render.Message(m, &body)
	if m.Attempts > 0 || m.State == mail.MessageDead {
		if shown.Reason, err = s.nackReason(m); err != nil {
			return wire.Message{}, false, err
		}
	}
	return shown, true, nil
}

// checkMissing returns an error when a message without a body has not ended since it was
// seen: then the body is lost.
func (s *Service) checkMissing(box core.Identity, seen *mail.Message) (err error) {
	s.Node.View(func(replica *registry.Replica, _ time.Duration) {
		m, known := replica.Mail().Message(box.NS, box.ID, seen.ID)
		if known && m.Offset == seen.Offset && (m.State == mail.MessagePending || m.State == mail.MessageDead) {
			err = fmt.Errorf("message %s of %s/%s has no body", render.UUID(m.ID), box.NS, box.ID)
		}
	})
	return err
}

// nackReason returns the reason of the last nack of a message, "" when it had none.
func (s *Service) nackReason(m *mail.Message) (string, error) {
	key := m.ReasonKey()
	record, _, err := s.Node.Record(record.KindReason, key[:])
	if err != nil {
		return "", fmt.Errorf("read the reason of message %s: %w", render.UUID(m.ID), err)
	}
	if len(record) == 0 {
		return "", nil
	}
	text, err := mail.DecodeReason(record)
	if err != nil {
		return "", fmt.Errorf("the reason of message %s: %w", render.UUID(m.ID), err)
	}
	return text, nil
}

// RecordRedelivery commits that the nacked ones among messages are being delivered again, so
// that an ack with up_to ends them on any node. It passes queued to Node.Do.
//
// Reads work without a quorum, so a failure is ignored: up_to keeps sparing the messages, and
// their next delivery tries again.
func (s *Service) RecordRedelivery(ctx context.Context, who access.Caller, box core.Identity, messages []mail.Message, queued func()) {
	if !slices.ContainsFunc(messages, func(m mail.Message) bool { return m.Attempts > 0 }) {
		return
	}
	var cmd *registry.Redeliver
	s.Node.View(func(r *registry.Replica, _ time.Duration) { cmd = r.Redelivery(box.NS, box.ID, messages) })
	if cmd == nil || s.Node.Status().Leader == "" {
		return
	}
	write, err := s.BeginWrite(who, 0) // every reader of the mailbox proposes the same command
	if err != nil {
		return
	}
	defer write.End()
	ctx, cancel := context.WithTimeout(ctx, backend.WriteTimeout)
	defer cancel()
	_, _ = s.Node.Do(ctx, cmd, backend.CommitOptions{OnQueued: queued})
}
