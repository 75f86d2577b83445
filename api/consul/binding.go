package consul

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// binder is an Access whose tokens may be bound to services.
type binder interface {
	ServiceBinding(r *http.Request, token, ns string) func(id, service string) error
}

var _ binder = (*api.Server)(nil)

// binding refuses the services that a request may not write. It is nil if it may write all.
type binding func(id, service string) error

// bindingOf returns the binding of the request that causes an update. The upkeep has none.
func (c *Config) bindingOf(ctx context.Context) binding {
	b, binds := c.Access.(binder)
	r, requested := ctx.Value(requestKey{}).(*request)
	if !binds || !requested {
		return nil
	}
	return b.ServiceBinding(r.Request, r.token(), c.Namespace)
}

// checkRecord checks the service of a record, which may be nil.
func (b binding) checkRecord(key string, r *catalog.Record) error {
	if b == nil || r == nil || r.Service == nil {
		return nil
	}
	return b(catalog.IDOfKey(key), catalog.LeaseService(r.Service.Service))
}

// checkUpdate checks the services that a planned update affects: that of its record before and
// after, that of a lease that it takes over, and all on a node that it changes.
func (b binding) checkUpdate(u *update) error {
	if b == nil {
		return nil
	}
	if node, isNode := strings.CutPrefix(u.key, catalog.NodePrefix); isNode && len(u.txn.Then) > 0 {
		return b.checkNode(u.cfg, node)
	}
	if l := u.read[u.public()]; l != nil && (u.Record != nil || u.Stored != nil && catalog.IsMarked(l)) {
		if err := b(l.ID, l.Spec.Service); err != nil {
			return err
		}
	}
	if err := b.checkRecord(u.key, u.Stored); err != nil {
		return err
	}
	return b.checkRecord(u.key, u.Record)
}

// checkNode checks all services on a node, which follow its address, its checks and its removal.
func (b binding) checkNode(cfg *Config, node string) (err error) {
	if node == "" {
		return b(anyID, access.AnyService)
	}
	eachLease(cfg.Node, query.Query{NS: cfg.recordNS(), Prefix: catalog.ServicePrefix}, func(l *lease.Lease) {
		if mayBeOnNode := strings.HasSuffix(l.ID, "@"+node) || strings.Contains(l.ID, "~"); err == nil && mayBeOnNode { // see catalog.LeaseID
			if r := catalog.DecodeRecord(l); r != nil && r.OnNode == node {
				err = b.checkRecord(l.ID, r)
			}
		}
	})
	return err
}

// checkAgentRecords checks the records that an agent sends. A refused one is invalid, and not
// forbidden: agents of all releases then set it aside and go on with the others.
func (b binding) checkAgentRecords(records map[string]*catalog.Record) error {
	for key, r := range records {
		if p, refused := errors.AsType[*wire.Problem](b.checkRecord(key, r)); refused {
			return problem.Invalid("records", "records: %s", p.Detail)
		}
	}
	return nil
}
