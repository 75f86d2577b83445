package consul

import (
	"cmp"
	"context"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
)

// catalogCheck is a check as clients register it under /v1/catalog.
type catalogCheck struct {
	Node, CheckID, Name, Status, Notes, Output, ServiceID, Type string

	ID, ServiceName, ServiceTags, Interval, Timeout, ExposedPort, Definition ignoredValue
	Namespace, Partition, PeerName, CreateIndex, ModifyIndex                 ignoredValue
}

func (catalogCheck) refusesUnknownKeys() {}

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
func (catalogDeregistration) refusesUnknownKeys() {}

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

// parse checks a registration, and returns its checks by the id of their service.
func (b *catalogRegistration) parse() (map[string][]catalog.Check, error) {
	switch {
	case !catalog.IsText(b.Node, maxName):
		return nil, badRequest("Must provide node: a name of at most %d bytes", maxName)
	case !isAddress(b.Address) && (b.Address != "" || !b.SkipNodeUpdate):
		return nil, badRequest("Must provide address if SkipNodeUpdate is not set: a host that clients can reach")
	case len(b.NodeMeta) > maxMeta:
		return nil, badRequest("Invalid NodeMeta: want at most %d pairs", maxMeta)
	}
	byService := make(map[string][]catalog.Check)
	if b.Service != nil {
		if err := normalizeService(&b.Service.plainService); err != nil {
			return nil, err
		}
		byService[b.Service.ID] = nil
	}
	if b.Check != nil {
		b.Checks = append(b.Checks, *b.Check)
	}
	for _, d := range b.Checks {
		c := catalog.Check{ID: cmp.Or(d.CheckID, d.Name), Name: d.Name, Status: cmp.Or(d.Status, catalog.Critical), Notes: d.Notes, Output: catalog.CutOutput(d.Output)}
		if err := validateCheck(&c); err != nil {
			return nil, err
		}
		byService[d.ServiceID] = append(byService[d.ServiceID], c)
	}
	return byService, nil
}

// onNode returns how records name a node.
func (s *Server) onNode(name string) string {
	if name == s.cfg.NodeName {
		return ""
	}
	return name
}

func (s *Server) registerInCatalog(r *request) error {
	var body catalogRegistration
	if err := s.decodeBody(r, &body); err != nil {
		return err
	}
	checks, err := body.parse()
	if err := cmp.Or(err, s.checkScope(body.Datacenter, "", body.Partition)); err != nil {
		return err
	}
	if err := s.admitWrite(r, api.PermissionRegister, anyID); err != nil {
		return err
	}
	if err := s.putCatalogNode(r.Context(), &body, checks[""]); err != nil {
		return err
	}
	delete(checks, "")
	for id := range checks {
		if err := s.putCatalogService(r.Context(), &body, id, checks[id]); err != nil {
			return err
		}
	}
	return r.writeJSON(true)
}

func (s *Server) putCatalogNode(ctx context.Context, b *catalogRegistration, checks []catalog.Check) error {
	onNode := s.onNode(b.Node)
	return s.putRecord(ctx, catalog.NodeKey(onNode), func(u *update) error {
		if u.Record == nil && onNode == "" {
			u.Record = &catalog.Record{Node: defaultSharedNode.Node}
		}
		if u.Record == nil || !b.SkipNodeUpdate {
			u.Record = cmp.Or(u.Record, &catalog.Record{OnNode: onNode})
			u.Record.Node = &catalog.Node{ID: b.ID, Address: b.Address, TaggedAddresses: b.TaggedAddresses, Meta: b.NodeMeta, Locality: b.Locality}
		}
		for _, c := range checks {
			u.Record.SetCheck(c)
		}
		return nil
	})
}

func (s *Server) putCatalogService(ctx context.Context, b *catalogRegistration, id string, checks []catalog.Check) error {
	onNode := s.onNode(b.Node)
	return s.putRecord(ctx, catalog.ServiceKey(onNode, id), func(u *update) error {
		if b.Service != nil && b.Service.ID == id {
			if putService(&u.Edit, onNode, &b.Service.plainService); onNode == "" {
				u.Record.Host = b.Address
			}
		}
		if u.Record == nil {
			return unknownService(id)
		}
		for _, c := range checks {
			u.Record.SetCheck(c)
		}
		return nil
	})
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
	ctx, onNode := r.Context(), s.onNode(body.Node)
	err := s.admitWrite(r, api.PermissionLeave, anyID)
	switch {
	case err != nil:
	case body.ServiceID != "":
		_, err = s.removeRecord(ctx, catalog.ServiceKey(onNode, body.ServiceID))
	case body.CheckID != "":
		key := s.findCheckKey(onNode, body.CheckID)
		err = s.store.Update(ctx, key, removeCheck(key, body.CheckID))
	default:
		if _, err = s.removeRecord(ctx, catalog.NodeKey(onNode)); err == nil {
			err = s.settleRecords(ctx, s.mirror.servicesOnNode(onNode))
		}
	}
	if err != nil {
		return err
	}
	return r.writeJSON(true)
}
