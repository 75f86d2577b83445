package definition

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"

	"github.com/rollcall/rollcall/internal/catalog"
)

// serviceFields has what the registrations under /v1/agent and /v1/catalog share.
type serviceFields struct {
	Namespace, Partition                      string
	Proxy, Connect, AI, PeerName, ContentHash ignoredValue
}

// serviceDefinition is the body of /v1/agent/service/register.
type serviceDefinition struct {
	catalog.Service
	serviceFields
	Name   string
	Check  checkDefinition
	Checks []checkDefinition
	Token  ignoredValue

	Watched *bool // hides that of the service, because the agent decides it
}

var errWatchedOutsideFile = invalid("Invalid service: Watched works only in the files of an agent: move the service there")

// Registration is a valid service with its checks.
type Registration struct {
	Service    *catalog.Service
	Checks     []catalog.Check
	CheckPaths [][]string // for each check, the keys and indexes that lead to it in the definition
	Skipped    bool       // some checks were left out
	Watched    *bool      // what a file says; nil if it does not
}

// ParseService checks a definition, and fills in its defaults. Beside a TTL check the shared node
// skips checks that would need probing, as Fabio registers both.
func (rules Rules) ParseService(d *Service) (*Registration, error) {
	d.Service.Service = d.Name
	if err := cmp.Or(normalizeService(&d.Service), checkPorts(&d.Service), CheckTenancy(d.Namespace, d.Partition)); err != nil {
		return nil, err
	}
	if d.Watched != nil && !rules.inFile {
		return nil, errWatchedOutsideFile
	}
	addTaggedAddresses(&d.Service)
	if rules.OnAgent && slices.ContainsFunc(d.Checks, checkDefinition.isEmpty) {
		return nil, invalid("Invalid check: one of Checks is empty: want a TTL, or HTTP, TCP or GRPC with an Interval")
	}
	given := slices.DeleteFunc(append([]checkDefinition{d.Check}, d.Checks...), checkDefinition.isEmpty)
	if len(given) > catalog.MaxChecks {
		return nil, invalid("Invalid service: want at most %d checks", catalog.MaxChecks)
	}
	reg := &Registration{Service: &d.Service, Watched: d.Watched}
	hasTTL := slices.ContainsFunc(given, func(c checkDefinition) bool { return c.TTL > 0 })
	for i, c := range given {
		if !rules.OnAgent && hasTTL && c.TTL <= 0 && c.probes() {
			reg.Skipped = true
			continue
		}
		id := "service:" + d.ID
		if len(given) > 1 {
			id = fmt.Sprintf("%s:%d", id, i+1)
		}
		if rules.OnAgent { // Consul's configuration files call it so
			id = cmp.Or(c.ID, id)
		}
		c.CheckID, c.Name = cmp.Or(c.CheckID, id), cmp.Or(c.Name, d.CheckName())
		path := []string{"Check"}
		if index := i - (len(given) - len(d.Checks)); index >= 0 {
			path = []string{"Checks", strconv.Itoa(index)}
		}

		check, err := rules.parseCheck(c)
		if err != nil {
			if wrong, ok := errors.AsType[*keyError](err); ok {
				path = append(path, wrong.path...)
			}
			return nil, &keyError{path: path, text: err.Error(), cause: err}
		}
		reg.Checks = append(reg.Checks, check)
		reg.CheckPaths = append(reg.CheckPaths, path)
	}
	return reg, nil
}

// addTaggedAddresses adds the tagged addresses that Consul's agent derives from an IP address.
func addTaggedAddresses(s *catalog.Service) {
	ip, family := net.ParseIP(s.Address), "_ipv6"
	if ip == nil {
		return
	}
	if ip.To4() != nil {
		family = "_ipv4"
	}
	own := catalog.ServiceAddress{Address: s.Address, Port: s.DefaultPort()}
	all := map[string]catalog.ServiceAddress{"lan" + family: own, "wan" + family: own}
	maps.Copy(all, s.TaggedAddresses)
	s.TaggedAddresses = all
}

// normalizeService checks a service that a client sent, and fills in its defaults.
func normalizeService(s *catalog.Service) error {
	s.ID, s.Weights = cmp.Or(s.ID, s.Service), cmp.Or(s.Weights, catalog.DefaultWeights)
	s.Tags, s.Datacenter, s.Indexes = listOrEmpty(s.Tags), "", catalog.Indexes{}
	if s.Meta == nil {
		s.Meta = map[string]string{}
	}
	switch {
	case s.Service == "":
		return invalid("Missing service name")
	case !catalog.IsText(s.Service, maxName) || !catalog.IsText(s.ID, maxName):
		return invalid("Invalid service name or ID: want at most %d bytes without control characters", maxName)
	case !FitsPath(s.Service) || !FitsPath(s.ID):
		return invalid("Invalid service name or ID: %s", pathRule)
	case s.Address != "" && !isAddress(s.Address):
		return invalid("Invalid service address: want a host that clients can reach")
	case s.Kind != "":
		return invalid("Invalid service kind %q: rollcall has no service mesh", s.Kind)
	case s.Weights.Passing < 1 || s.Weights.Warning < 0:
		return invalid("Invalid Weights: want Passing of at least 1, and Warning of at least 0")
	case len(s.Tags) > maxTags || len(s.Meta) > maxMeta:
		return invalid("Invalid service: want at most %d tags and %d pairs of meta", maxTags, maxMeta)
	}
	return nil
}
