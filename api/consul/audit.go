package consul

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// auditor is an Access that keeps an audit log.
type auditor interface {
	AuditRequest(r *http.Request, token, action, ns, id string, err error, attrs ...any)
}

var _ auditor = (*api.Server)(nil)

// requestKey is the context key of the *request that causes an update. The upkeep has none.
type requestKey struct{}

// audit records an update by which a request ends a lease or changes its traffic. result and err are the
// outcome of its transaction.
func (u *update) audit(ctx context.Context, result core.Code, err error) {
	log, audits := u.cfg.Access.(auditor)
	r, requested := ctx.Value(requestKey{}).(*request)
	if !audits || !requested || err == nil && result != core.OK {
		return
	}
	if action, id, attrs := u.describe(); action != "" {
		log.AuditRequest(r.Request, r.token(), action, u.cfg.Namespace, id, err, append(attrs, "subject", u.key)...)
	}
}

// describe returns the audit action of a planned update, or "" if it has none.
func (u *update) describe() (action, id string, attrs []any) {
	var change catalog.TrafficChange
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
				if c.Epoch == l.Epoch {
					change = catalog.TrafficOf(l).ChangeTo(catalog.TrafficOf(l).Patched(c))
				}
			}
		}
	}

	// These changes reach leases later or never: maintenance outlasts a failing check, the upkeep
	// applies a node's record to its services, and only the Consul API knows warnings and Weights.
	before, after := u.Stored, u.Record
	if id = public.ID; after != nil && after.Service == nil && after.InMaintenance() == before.InMaintenance() {
		id = anyID // a node stands for all its services
	}
	switch {
	case after == nil && before != nil && before.Session != nil:
		return "leave", catalog.LeaseID(before.Session.Name), nil
	case after == nil && before != nil && before.Service == nil:
		return "leave", anyID, nil
	case after == nil:
	case change.State == "" && after.InMaintenance() != before.InMaintenance():
		change.State = stateName(after.IsCritical())
	case after.Service == nil && after.IsCritical() != before.IsCritical():
		change.State, change.Check = stateName(after.IsCritical()), recordStatus(after)
	}
	if before != nil && after != nil {
		noteRecordChange(&change, before, after)
	}

	action, attrs = change.Audit()
	return action, id, attrs
}

// noteRecordChange adds to a change what only the records show.
func noteRecordChange(change *catalog.TrafficChange, before, after *catalog.Record) {
	if was, is := recordStatus(before), recordStatus(after); was != is && (was == catalog.Warning || is == catalog.Warning) {
		change.Check = is // a query with ?passing leaves out an instance with a warning
	}

	var field string
	switch {
	case before.Node != nil && after.Node != nil && before.Node.Address != after.Node.Address:
		field = "address"
	case before.Service != nil && after.Service != nil && before.Service.Weights != after.Service.Weights:
		field = "weights"
	}
	change.Fields = strings.Trim(change.Fields+","+field, ",")
}

func recordStatus(r *catalog.Record) string {
	switch {
	case r.IsCritical():
		return catalog.Critical
	case slices.ContainsFunc(r.Checks, func(c catalog.Check) bool { return c.Status == catalog.Warning }):
		return catalog.Warning
	}
	return catalog.Passing
}

func stateName(draining bool) string {
	if draining {
		return lease.Draining.String()
	}
	return lease.Alive.String()
}
