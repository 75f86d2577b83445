package rest

import (
	"context"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/wire"
)

// Rules serves the route that raises the rules level.
type Rules struct {
	Raise func(context.Context) (level uint32, err error) // may be nil
}

// PostRaise raises the rules level, also while nodes hold it.
func (s *Rules) PostRaise(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if s.Raise == nil {
		return exchange.Response{}, wire.NewProblem(wire.CodeInvalidRequest, "this server has no rules level to raise")
	}
	ctx, cancel := context.WithTimeout(ctx, backend.WriteTimeout)
	defer cancel()
	level, err := s.Raise(ctx)
	r.Audit("raise_rules", err)
	return exchange.OK(wire.RulesRaised{RulesLevel: level}), err
}
