package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// postMessage puts a message into a mailbox.
func (s *Server) postMessage(ctx context.Context, r *request) (answer, error) {
	f, err := r.messageFields()
	if err != nil {
		return answer{}, err
	}
	sent, err := s.sendMessage(ctx, r.caller, r.ns, r.param, f)
	if err != nil {
		return answer{}, err
	}
	if sent.Duplicate {
		return answer{status: http.StatusOK, body: sent}, nil
	}
	r.setLocation(sent.ID)
	return answer{status: http.StatusCreated, body: sent}, nil
}

// setLocation sets the Location header to the path of a message.
func (r *request) setLocation(message string) {
	r.header.Set("Location", wire.PathMailboxes+"/"+r.param+"/messages/"+message+"?"+url.Values{paramNS: {r.ns}}.Encode())
}

// postAck ends messages that were dealt with.
func (s *Server) postAck(ctx context.Context, r *request) (answer, error) {
	f, err := r.fields()
	if err != nil {
		return answer{}, err
	}
	acked, err := s.ackMessages(ctx, r.ns, r.param, 0, f)
	return answer{status: http.StatusOK, body: acked}, err
}

// postNack gives messages back, to be delivered again.
func (s *Server) postNack(ctx context.Context, r *request) (answer, error) {
	f, err := r.fields()
	if err != nil {
		return answer{}, err
	}
	nacked, err := s.nackMessages(ctx, r.ns, r.param, 0, f)
	return answer{status: http.StatusOK, body: nacked}, err
}

// postRequeue puts a dead letter at the end of its mailbox.
func (s *Server) postRequeue(ctx context.Context, r *request) (answer, error) {
	c := &registry.Requeue{NS: r.ns, ID: r.param, Message: r.message}
	result, err := s.commitMail(ctx, c, r.ns, r.param, 0)
	if err != nil {
		return answer{}, err
	}
	sent := showSent(&result)
	r.setLocation(sent.ID)
	return answer{status: http.StatusCreated, body: sent}, nil
}
