package leader

import (
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

// Quotas are the limits that a leader puts in force.
type Quotas struct {
	PerNamespace policy.Quotas
	Namespaces   uint32 // see registry.LimitNamespaces
	OwnerMail    uint64 // see registry.LimitOwnerMail
}

// nextQuotas returns the commands that put this leader's quotas in force, as far as they are
// not in force yet.
func (l *Loop) nextQuotas() (commands []registry.Command) {
	want := l.cfg.Quotas.PerNamespace
	l.cfg.Store.View(func(r *registry.Replica, _ time.Duration) {
		if r.Policy().Quotas() != want {
			commands = append(commands, &registry.SetQuotas{Quotas: want})
		}
		if limit := l.cfg.Quotas.Namespaces; r.Policy().MaxNamespaces() != limit {
			commands = append(commands, &registry.LimitNamespaces{Max: limit})
		}
		if limit := l.cfg.Quotas.OwnerMail; r.Policy().OwnerMailLimit() != limit {
			commands = append(commands, &registry.LimitOwnerMail{Bytes: limit})
		}
	})
	return commands
}
