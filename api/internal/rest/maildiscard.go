package rest

import (
	"context"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/core"
)

// PostDiscard deletes dead letters.
func (s *Mail) PostDiscard(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	f := r.Members()
	c := f.Discard(r.NS, r.ID)
	if err := f.Done(); err != nil {
		return exchange.Response{}, err
	}
	if err := s.RequireRules(ctx, core.ReliableMailRules, "ids"); err != nil {
		return exchange.Response{}, err
	}

	var done wire.Discarded
	result, err := s.CommitFor(ctx, c, r.NS, r.ID, 0)
	if err == nil {
		done = wire.Discarded{Discarded: result.Mail.Acked, Revision: result.Revision}
	}

	r.Audit("mail_discard", err, "ns", r.NS, "subject", "mailbox="+r.ID, "deleted", done.Discarded)
	return exchange.OK(done), err
}
