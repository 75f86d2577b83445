package ops

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// RequireRules refuses a request for a field that needs a higher rules level than the cluster has.
// Call it before proposing a command of a level above core.MinServingRules: during an upgrade
// or a hold, the cluster may have nodes that would stop at such an entry.
func (s *Service) RequireRules(ctx context.Context, level uint32, field string) error {
	if reached, err := s.hasRules(ctx, level); reached || err != nil {
		return err
	}

	p := problem.Invalid(field, "%s needs rules level %d: rollcall cluster status says what keeps the cluster below it", field, level)
	return problem.WithSubcode(wire.SubcodeRulesLevel, p)
}

// hasRules reports whether the cluster has reached a rules level.
func (s *Service) hasRules(ctx context.Context, level uint32) (bool, error) {
	if s.rulesLevel() >= level {
		return true, nil
	}

	// This replica may lag behind the entry that raised the level.
	if err := s.AwaitConsistency(ctx, backend.Leader); err != nil {
		return false, err
	}
	return s.rulesLevel() >= level, nil
}

func (s *Service) rulesLevel() (level uint32) {
	s.Node.View(func(r *registry.Replica, _ time.Duration) { level = r.Rules() })
	return level
}
