package consul

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	maxName = 255 // bytes of the id of a service or the name of a node
	maxTags = 256
	maxMeta = 64
)

func unknownService(id string) error {
	return refuse(http.StatusNotFound, "Unknown service ID %q. Ensure that the service ID is passed, not the service name.", id)
}

// normalizeService checks a service that a client sent, and fills in its defaults.
func normalizeService(s *catalog.Service) error {
	s.ID, s.Weights = cmp.Or(s.ID, s.Service), cmp.Or(s.Weights, catalog.DefaultWeights)
	s.Tags, s.Meta, s.Datacenter, s.Indexes = listOrEmpty(s.Tags), mapOrEmpty(s.Meta), "", catalog.Indexes{}
	switch {
	case s.Service == "":
		return badRequest("Missing service name")
	case params.IsName(s.Service) != "":
		return badRequest("Invalid service name %q: %s", s.Service, params.IsName(s.Service))
	case !catalog.IsText(s.ID, maxName):
		return badRequest("Invalid service ID: want at most %d bytes without control characters", maxName)
	case !fitsPath(s.Service) || !fitsPath(s.ID):
		return badRequest("Invalid service name or ID: %s", pathRule)
	case s.Address != "" && !isAddress(s.Address):
		return badRequest("Invalid service address: want a host that clients can reach")
	case s.Kind != "":
		return badRequest("Invalid service kind %q: rollcall has no service mesh", s.Kind)
	case s.Weights.Passing < 1 || s.Weights.Warning < 0:
		return badRequest("Invalid Weights: want Passing of at least 1, and Warning of at least 0")
	case len(s.Tags) > maxTags || len(s.Meta) > maxMeta:
		return badRequest("Invalid service: want at most %d tags and %d pairs of meta", maxTags, maxMeta)
	}
	return nil
}

func isAddress(text string) bool {
	return catalog.IsText(text, wire.MaxAddress) && text != "[::]" && !net.ParseIP(text).IsUnspecified()
}

// serviceRegistration is the body of /v1/agent/service/register.
type serviceRegistration struct {
	catalog.Service
	Name, Namespace, Partition string
	Check                      checkDefinition
	Checks                     []checkDefinition
}

func (s *Server) registerService(r *request) error {
	var body serviceRegistration
	if err := r.decodeBody(&body); err != nil {
		return err
	}
	body.Service.Service = body.Name
	replace, err := r.flag("replace-existing-checks")
	if err := cmp.Or(err, normalizeService(&body.Service), s.checkScope("", body.Namespace, body.Partition)); err != nil {
		return err
	}
	checks, err := s.parseServiceChecks(r, &body)
	if err != nil {
		return err
	}
	key := catalog.ServiceKey("", body.ID)
	if err := s.admitRegistration(r, key, body.ID, checks...); err != nil {
		return err
	}
	return s.putRecord(r.Context(), key, func(u *update) error {
		u.putService("", &body.Service)
		if body.Address == "" {
			u.Record.Host, _, _ = net.SplitHostPort(r.RemoteAddr)
		}
		for _, c := range checks {
			u.Record.PutCheck(c)
			u.Restart = append(u.Restart, c.ID)
		}
		if replace {
			u.Record.Checks = slices.DeleteFunc(u.Record.Checks, func(c catalog.Check) bool {
				return !slices.Contains(u.Restart, c.ID) && c.ID != catalog.MaintenancePrefix+body.ID
			})
		}
		return nil
	})
}

// putService sets the service of the record, which keeps its checks.
func (u *update) putService(onNode string, s *catalog.Service) {
	u.Record = cmp.Or(u.Record, &catalog.Record{})
	u.Record.OnNode, u.Record.Service, u.Record.Host = onNode, s, ""
}

// parseServiceChecks returns the TTL checks of a registration. Beside one of them it ignores
// checks that would need probing, as Fabio registers both.
func (s *Server) parseServiceChecks(r *request, body *serviceRegistration) (checks []catalog.Check, err error) {
	given := slices.DeleteFunc(append([]checkDefinition{body.Check}, body.Checks...), checkDefinition.isEmpty)
	if len(given) > catalog.MaxChecks {
		return nil, badRequest("Invalid service: want at most %d checks", catalog.MaxChecks)
	}
	hasTTL := slices.ContainsFunc(given, func(d checkDefinition) bool { return d.TTL != 0 })
	for i, d := range given {
		if hasTTL && d.TTL == 0 && d.probes() {
			r.w.Header().Set("Warning", `299 rollcall "checks without a TTL are ignored"`)
			continue
		}
		id := "service:" + body.ID
		if len(given) > 1 {
			id = fmt.Sprintf("%s:%d", id, i+1)
		}
		d.CheckID, d.Name = cmp.Or(d.CheckID, id), cmp.Or(d.Name, body.CheckName())
		c, err := s.parseTTLCheck(d)
		if err != nil {
			return nil, err
		}
		checks = append(checks, c)
	}
	return checks, nil
}

func (s *Server) deregisterService(r *request) error {
	key := catalog.ServiceKey("", r.name)
	if err := s.admitWrite(r, api.PermissionLeave, catalog.IDOfKey(key)); err != nil {
		return err
	}
	found, err := s.removeRecord(r.Context(), key)
	if err == nil && !found {
		return unknownService(r.name)
	}
	return err
}

func (s *Server) setMaintenance(r *request) error {
	if r.params.Get("enable") == "" {
		return badRequest("Missing value for enable")
	}
	enable, err := r.flag("enable")
	if err != nil {
		return err
	}
	key := catalog.ServiceKey("", r.name)
	if err := s.admitWrite(r, api.PermissionRenew, catalog.IDOfKey(key)); err != nil {
		return err
	}
	return s.updateRecord(r.Context(), key, func(u *update) error {
		if u.Record == nil {
			return unknownService(r.name)
		}
		id := catalog.MaintenancePrefix + u.Record.Service.ID
		if enable {
			reason := cmp.Or(catalog.CutOutput(r.params.Get("reason")), "No reason was given")
			u.Record.PutCheck(catalog.Check{ID: id, Name: "Service Maintenance Mode", Status: catalog.Critical, Type: "maintenance", Notes: reason})
		} else {
			u.Record.RemoveCheck(id)
		}
		return nil
	})
}

// catalogRegistration is the body of /v1/catalog/register.
type catalogRegistration struct {
	ID, Node, Address, Datacenter, Partition string
	TaggedAddresses, NodeMeta                map[string]string
	Locality                                 catalog.Locality
	SkipNodeUpdate                           bool
	Service                                  *catalog.Service
	Check                                    *checkDefinition
	Checks                                   []checkDefinition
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
		if err := normalizeService(b.Service); err != nil {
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
	if err := r.decodeBody(&body); err != nil {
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
			u.Record.PutCheck(c)
		}
		return nil
	})
}

func (s *Server) putCatalogService(ctx context.Context, b *catalogRegistration, id string, checks []catalog.Check) error {
	onNode := s.onNode(b.Node)
	return s.putRecord(ctx, catalog.ServiceKey(onNode, id), func(u *update) error {
		if b.Service != nil && b.Service.ID == id {
			if u.putService(onNode, b.Service); onNode == "" {
				u.Record.Host = b.Address
			}
		}
		if u.Record == nil {
			return unknownService(id)
		}
		for _, c := range checks {
			u.Record.PutCheck(c)
		}
		return nil
	})
}

func (s *Server) deregisterFromCatalog(r *request) error {
	var body struct{ Node, Datacenter, Namespace, Partition, ServiceID, CheckID string }
	if err := r.decodeBody(&body); err != nil {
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
		err = s.removeCheck(ctx, s.findCheckKey(onNode, body.CheckID), body.CheckID)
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

// fitsPath tells whether a name can be the end of a path. Clients and http.ServeMux drop
// empty segments and dots, and Traefik stops at a listed service that it cannot ask for.
func fitsPath(name string) bool {
	for segment := range strings.SplitSeq(name, "/") {
		if segment == "" || segment == "." || segment == ".." {
			return false
		}
	}
	return true
}

const pathRule = `it becomes part of a URL, so no part between slashes may be empty, "." or ".."`
