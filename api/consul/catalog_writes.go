package consul

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
)

// catalogCheck is a check as clients register it under /v1/catalog.
type catalogCheck struct {
	Node, CheckID, Name, Status, Notes, Output, ServiceID, Type string

	ID, ServiceName, ServiceTags, Interval, Timeout, ExposedPort, Definition ignoredValue
	Namespace, Partition, PeerName, CreateIndex, ModifyIndex                 ignoredValue
}

// A misspelled ServiceID would make it a check of the whole node, and a misspelled Status critical.
func (catalogCheck) isComplete(given func(string) bool, _ bool) bool {
	return given("Status") && given("ServiceID")
}

// catalogServiceDefinition is a service as clients register it under /v1/catalog.
type catalogServiceDefinition struct {
	plainService
	serviceFields
}

// plainService lets a struct embed a service without hiding its field Service.
type plainService = catalog.Service

// catalogDeregistration is the body of /v1/catalog/deregister.
type catalogDeregistration struct {
	Node, Datacenter, Namespace, Partition, ServiceID, CheckID string
	Address, PeerName, Token, WriteRequest                     ignoredValue
}

// With a misspelled ServiceID the request would remove the whole node.
func (catalogDeregistration) isComplete(given func(string) bool, _ bool) bool {
	return given("ServiceID") || given("CheckID")
}

// catalogRegistration is the body of /v1/catalog/register.
type catalogRegistration struct {
	ID, Node, Address, Datacenter, Partition                           string
	TaggedAddresses, NodeMeta                                          map[string]string
	Locality                                                           catalog.Locality
	SkipNodeUpdate                                                     bool
	Service                                                            *catalogServiceDefinition
	Check                                                              *catalogCheck
	Checks                                                             []catalogCheck
	Namespace, PeerName, Token, WriteRequest, CreateIndex, ModifyIndex ignoredValue
}

// validate checks a registration, fills in its defaults, and moves Check to Checks.
func (b *catalogRegistration) validate() error {
	switch {
	case !catalog.IsText(b.Node, maxName):
		return badRequest("Must provide node: a name of at most %d bytes", maxName)
	case !isAddress(b.Address) && (b.Address != "" || !b.SkipNodeUpdate):
		return badRequest("Must provide address if SkipNodeUpdate is not set: a host that clients can reach")
	case len(b.NodeMeta) > maxMeta:
		return badRequest("Invalid NodeMeta: want at most %d pairs", maxMeta)
	}
	if b.Check != nil {
		b.Checks = append(b.Checks, *b.Check)
	}
	for _, d := range b.Checks {
		if d.Node != "" && !strings.EqualFold(d.Node, b.Node) {
			return badRequest("Invalid check: its node %q is not the node %q of the registration", d.Node, b.Node)
		}
		if err := validateCheck(new(d.check())); err != nil {
			return err
		}
	}
	if b.Service == nil {
		return nil
	}
	return normalizeService(&b.Service.plainService)
}

func (d catalogCheck) check() catalog.Check {
	return catalog.Check{ID: cmp.Or(d.CheckID, d.Name), Name: d.Name, Status: d.Status, Notes: d.Notes, Output: catalog.CutOutput(d.Output), Type: d.Type}
}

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
			if _, alive := r.Lease(s.cfg.recordNS(), catalog.NodeKey(spelling)); alive {
				stored = spelling
				return
			}
		}
		for _, l := range r.List(registry.Query{NS: s.cfg.recordNS(), Tags: []string{catalog.NodeTag(name)}, Limit: 1}).Leases {
			stored = catalog.IDOfKey(l.ID)
		}
	})
	return stored
}

func (s *Server) registerInCatalog(r *request) error {
	var body catalogRegistration
	if err := s.decodeBody(r, &body); err != nil {
		return err
	}
	if err := cmp.Or(body.validate(), s.checkScope(body.Datacenter, "", body.Partition)); err != nil {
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
func (s *Server) prepareCatalogUpdates(b *catalogRegistration) ([]*update, error) {
	onNode := s.onNode(b.Node)
	node := s.beginUpdate(catalog.NodeKey(onNode))
	if err := node.checkOwner(); err != nil {
		return nil, err
	}
	b.putNode(&node.Edit, onNode)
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
		if putService(&u.Edit, onNode, &b.Service.plainService); onNode == "" {
			u.Record.Host = b.Address
		}
	}
	for _, d := range b.Checks {
		c, target := d.check(), node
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

func (b *catalogRegistration) putNode(e *catalog.Edit, onNode string) {
	if e.Record == nil && onNode == "" {
		e.Record = &catalog.Record{Node: defaultSharedNode.Node}
	}
	if e.Record == nil || !b.SkipNodeUpdate {
		e.Record = cmp.Or(e.Record, &catalog.Record{OnNode: onNode})
		e.Record.Node = &catalog.Node{ID: b.ID, Address: b.Address, TaggedAddresses: b.TaggedAddresses, Meta: b.NodeMeta, Locality: b.Locality}
	}
}

func (s *Server) deregisterFromCatalog(r *request) error {
	var body catalogDeregistration
	if err := s.decodeBody(r, &body); err != nil {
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
