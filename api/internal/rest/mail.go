package rest

import (
	"context"
	"net/http"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// Mail serves the routes of mailboxes.
type Mail struct {
	*ops.Service
	mailboxes sharedScan[mailboxLists]
	usage     sharedScan[mailUsage]
}

// NewMail returns handlers with an empty cache.
func NewMail(service *ops.Service) *Mail {
	return &Mail{Service: service, mailboxes: sharedScan[mailboxLists]{scan: scanMailboxes}, usage: sharedScan[mailUsage]{scan: scanMailUsage}}
}

// PostMessage puts a message into a mailbox.
func (s *Mail) PostMessage(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	sent, err := s.SendMessage(ctx, r.Caller, r.NS, r.ID, r.MessageMembers())
	if err != nil {
		return exchange.Response{}, err
	}
	return sentResponse(r, sent), nil
}

// PostOwnerMessage sends a message to the devices of an owner.
func (s *Mail) PostOwnerMessage(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	return s.deliver(ctx, r, r.ID, "")
}

// PostServiceMessage sends a message to the members of a service.
func (s *Mail) PostServiceMessage(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	return s.deliver(ctx, r, "", r.ID)
}

func (s *Mail) deliver(ctx context.Context, r *exchange.Request, owner, service string) (exchange.Response, error) {
	delivered, err := s.DeliverMessage(ctx, r.Caller, r.NS, owner, service, r.MessageMembers())
	if delivered.Duplicate {
		return exchange.OK(delivered), nil
	}
	return exchange.Response{Status: http.StatusCreated, Body: delivered}, err
}

func sentResponse(r *exchange.Request, sent wire.Sent) exchange.Response {
	status, location := exchange.SentStatus(r.NS, r.ID, &sent)
	if location != "" {
		r.Header.Set("Location", location)
	}
	return exchange.Response{Status: status, Body: sent}
}

// PostAck ends messages that were dealt with.
func (s *Mail) PostAck(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	acked, err := s.AckMessages(ctx, r.NS, r.ID, 0, r.Members())
	return exchange.OK(acked), err
}

// PostNack gives messages back, to be delivered again.
func (s *Mail) PostNack(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	nacked, err := s.NackMessages(ctx, r.NS, r.ID, 0, r.Members())
	return exchange.OK(nacked), err
}

// PostRequeue puts a dead letter at the end of its mailbox.
func (s *Mail) PostRequeue(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	c := &registry.Requeue{NS: r.NS, ID: r.ID, Message: r.Message}
	result, err := s.CommitFor(ctx, c, r.NS, r.ID, 0)
	if err != nil {
		return exchange.Response{}, err
	}
	return sentResponse(r, render.Sent(&result)), nil
}
