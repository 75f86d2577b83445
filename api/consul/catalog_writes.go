package consul

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/query"
)

// onNode returns how records name a node. Names ignore case, and a node keeps its first spelling.
func (s *Server) onNode(name string) string {
	if name == s.cfg.NodeName {
		return ""
	}
	if stored := s.findNodeName(name); stored != "" {
		return stored
	}
	if strings.EqualFold(name, s.cfg.NodeName) {
		return ""
	}
	return name
}

// findNodeName returns the stored spelling of a node's name, or "".
func (s *Server) findNodeName(name string) (stored string) {
	s.node.View(func(r *registry.Replica, _ time.Duration) {
		for _, spelling := range []string{name, strings.ToLower(name)} {
			if _, alive := r.Leases().Get(s.cfg.recordNS(), catalog.NodeKey(spelling)); alive {
				stored = spelling
				return
			}
		}
		for _, l := range r.Query().List(query.Query{NS: s.cfg.recordNS(), Tags: []string{catalog.NodeTag(name)}, Limit: 1}).Leases {
			stored = catalog.IDOfKey(l.ID)
		}
	})
	return stored
}

func (s *Server) registerInCatalog(r *request) error {
	var body definition.CatalogRegistration
	if err := s.rules.Decode(r.body, &body, r.warn); err != nil {
		return err
	}
	if err := cmp.Or(body.Validate(), s.checkScope(body.Datacenter, "", body.Partition)); err != nil {
		return err
	}
	if err := s.admitWrite(r, api.PermissionRegister, anyID); err != nil {
		return err
	}
	if err := s.updateRecords(r.Context(), func() ([]*update, error) { return s.prepareCatalogUpdates(&body) }); err != nil {
		return err
	}
	return s.writeJSON(r, true)
}

// prepareCatalogUpdates returns the updates of a registration, the node's first.
func (s *Server) prepareCatalogUpdates(b *definition.CatalogRegistration) ([]*update, error) {
	onNode := s.onNode(b.Node)
	node := s.beginUpdate(catalog.NodeKey(onNode))
	if err := node.checkOwner(); err != nil {
		return nil, err
	}
	putNode(&node.Edit, onNode, b)
	updates := []*update{node}
	updateOf := func(key string) *update {
		i := slices.IndexFunc(updates, func(u *update) bool { return u.key == key })
		if i < 0 {
			i, updates = len(updates), append(updates, s.beginUpdate(key))
			updates[i].plannedNode = node.Record
		}
		return updates[i]
	}
	if b.Service != nil {
		u := updateOf(catalog.ServiceKey(onNode, b.Service.ID))
		if putService(&u.Edit, onNode, b.Service.Plain()); onNode == "" {
			u.Record.Host = b.Address
		}
	}
	for _, d := range b.Checks {
		c, target := d.Check(), node
		if d.ServiceID != "" {
			target = updateOf(catalog.ServiceKey(onNode, d.ServiceID))
		}
		if target.Record == nil {
			return nil, unknownService(d.ServiceID)
		}
		// A check moves from another service. On the shared node that may be another client's.
		if key := s.findCheckKey(onNode, c.ID); key != "" && onNode != "" {
			updateOf(key)
		}
		for _, u := range updates {
			if u != target && u.Record != nil {
				u.Record.RemoveCheck(c.ID)
			}
		}
		target.Record.SetCheck(c)
	}
	for _, u := range updates {
		if u.Record == nil {
			continue
		}
		if err := s.checkLimits(u); err != nil {
			return nil, err
		}
	}
	return updates, nil
}

func putNode(e *catalog.Edit, onNode string, b *definition.CatalogRegistration) {
	if e.Record == nil && onNode == "" {
		e.Record = &catalog.Record{Node: defaultSharedNode.Node}
	}
	if e.Record == nil || !b.SkipNodeUpdate {
		e.Record = cmp.Or(e.Record, &catalog.Record{OnNode: onNode})
		e.Record.Node = &catalog.Node{ID: b.ID, Address: b.Address, TaggedAddresses: b.TaggedAddresses, Meta: b.NodeMeta, Locality: b.Locality}
	}
}

func (s *Server) deregisterFromCatalog(r *request) error {
	var body definition.CatalogDeregistration
	if err := s.rules.Decode(r.body, &body, r.warn); err != nil {
		return err
	}
	if body.Node == "" {
		return badRequest("Must provide node")
	}
	if err := s.checkScope(body.Datacenter, body.Namespace, body.Partition); err != nil {
		return err
	}
	err := s.admitWrite(r, api.PermissionLeave, anyID)
	ctx, onNode := r.Context(), s.onNode(body.Node)
	switch {
	case err != nil:
	case body.ServiceID != "":
		_, err = s.removeRecord(ctx, catalog.ServiceKey(onNode, body.ServiceID))
	case body.CheckID != "":
		key := s.findCheckKey(onNode, body.CheckID)
		err = s.store.Update(ctx, key, removeCheck(key, body.CheckID))
	case byAgent(s.beginUpdate(catalog.NodeKey(onNode)).Stored):
		err = s.endAgent(ctx, onNode)
	default:
		if _, err = s.removeRecord(ctx, catalog.NodeKey(onNode)); err == nil {
			err = s.settleRecords(ctx, s.mirror.servicesOnNode(onNode))
		}
	}
	if err != nil {
		return err
	}
	return s.writeJSON(r, true)
}
