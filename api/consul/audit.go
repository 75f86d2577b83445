package consul

import (
	"context"
	"net/http"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
)

// auditor is an Access that keeps an audit log.
type auditor interface {
	AuditRequest(r *http.Request, token, action, ns, id string, err error, attrs ...any)
}

var _ auditor = (*api.Server)(nil)

// requestKey is the context key of the *request that causes an update. The upkeep has none.
type requestKey struct{}

// audit records an update by which a request ends or drains a lease. result and err are the
// outcome of its transaction.
func (u *update) audit(ctx context.Context, result registry.Code, err error) {
	log, audits := u.cfg.Access.(auditor)
	r, requested := ctx.Value(requestKey{}).(*request)
	if !audits || !requested || err == nil && result != registry.OK {
		return
	}
	if action, id, attrs := u.describe(); action != "" {
		log.AuditRequest(r.Request, r.token(), action, u.cfg.Namespace, id, err, append(attrs, "subject", u.key)...)
	}
}

// describe returns the audit action of a planned update, or "" if it has none.
func (u *update) describe() (action, id string, attrs []any) {
	public := u.public()
	if l := u.read[public]; l != nil {
		for _, cmd := range u.txn.Then {
			switch c := cmd.(type) {
			case *registry.Leave:
				if c.Epoch == l.Epoch {
					return "leave", l.ID, nil
				}
			case *registry.Grant:
				if c.NS == l.NS {
					return "replace", l.ID, nil
				}
			case *registry.Patch:
				if draining := *c.State == registry.Draining; c.Epoch == l.Epoch && draining != drains(l) {
					return "drain", l.ID, stateAttr(draining)
				}
			}
		}
	}
	// These changes reach leases later: maintenance outlasts a failing check, and the upkeep
	// applies the state of a node to its services.
	before, after := u.Stored, u.Record
	switch {
	case after == nil && before != nil && before.Session != nil:
		return "leave", catalog.LeaseID(before.Session.Name), nil
	case after == nil && before != nil && before.Service == nil:
		return "leave", anyID, nil
	case after == nil:
	case after.InMaintenance() != before.InMaintenance():
		return "drain", public.ID, stateAttr(after.IsCritical())
	case after.Service == nil && after.IsCritical() != before.IsCritical():
		return "drain", anyID, stateAttr(after.IsCritical())
	}
	return "", "", nil
}

func stateAttr(draining bool) []any {
	if draining {
		return []any{"state", registry.Draining.String()}
	}
	return []any{"state", registry.Alive.String()}
}
