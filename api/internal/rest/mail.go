package rest

import (
	"context"
	"net/http"
	"net/url"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// Mail serves the routes of mailboxes.
type Mail struct {
	*ops.Service
	mailboxes sharedScan[mailboxLists]
}

// NewMail returns handlers with an empty cache.
func NewMail(service *ops.Service) *Mail {
	return &Mail{Service: service, mailboxes: sharedScan[mailboxLists]{scan: scanMailboxes}}
}

// PostMessage puts a message into a mailbox.
func (s *Mail) PostMessage(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	f, err := r.MessageMembers()
	if err != nil {
		return exchange.Response{}, err
	}
	sent, err := s.SendMessage(ctx, r.Caller, r.NS, r.ID, f)
	if err != nil {
		return exchange.Response{}, err
	}
	if sent.Duplicate {
		return exchange.OK(sent), nil
	}
	setLocation(r, sent.ID)
	return exchange.Response{Status: http.StatusCreated, Body: sent}, nil
}

// setLocation sets the Location header to the path of a message.
func setLocation(r *exchange.Request, message string) {
	r.Header.Set("Location", wire.PathMailboxes+"/"+r.ID+"/messages/"+message+"?"+url.Values{params.NS: {r.NS}}.Encode())
}

// PostAck ends messages that were dealt with.
func (s *Mail) PostAck(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	f, err := r.Members()
	if err != nil {
		return exchange.Response{}, err
	}
	acked, err := s.AckMessages(ctx, r.NS, r.ID, 0, f)
	return exchange.OK(acked), err
}

// PostNack gives messages back, to be delivered again.
func (s *Mail) PostNack(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	f, err := r.Members()
	if err != nil {
		return exchange.Response{}, err
	}
	nacked, err := s.NackMessages(ctx, r.NS, r.ID, 0, f)
	return exchange.OK(nacked), err
}

// PostRequeue puts a dead letter at the end of its mailbox.
func (s *Mail) PostRequeue(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	c := &registry.Requeue{NS: r.NS, ID: r.ID, Message: r.Message}
	result, err := s.CommitMail(ctx, c, r.NS, r.ID, 0)
	if err != nil {
		return exchange.Response{}, err
	}
	sent := render.Sent(&result)
	setLocation(r, sent.ID)
	return exchange.Response{Status: http.StatusCreated, Body: sent}, nil
}
