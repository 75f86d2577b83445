package evaluator

import (
	"cmp"
	"context"
	"time"

	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
)

// cover records for which times the incidents are complete. first says that the cluster had none before this tick.
func (l *Leader) cover(ctx context.Context, first bool) {
	source := l.cfg.Source
	o := ledger.Observation{Retention: source.retention}
	source.view(func(r *registry.Replica, _ time.Duration) {
		clusterMS, wall := r.Now()
		o.Now = wall
		o.Offset = wall - int64(clusterMS)
		o.Origin = int64(r.Origin() / registry.FirstRevision(1))

		if first {
			o.Began = cmp.Or(max(r.History().Mark().BaseAt(), o.Origin), wall)
		}
	})

	if c := source.records.Read().Cover(o); c != nil {
		_, err := l.cfg.Commit(ctx, c)
		l.cfg.Failing.Report(evaluation, err)
	}
}
