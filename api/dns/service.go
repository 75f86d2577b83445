package dns

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// weightKey is the key in a lease's meta for the weight of its SRV record.
const weightKey = "weight"

// target is where an instance listens. It has addr or host, or neither if DNS cannot
// express the address of the lease.
type target struct {
	addr netip.Addr
	host string // fully qualified
	port uint16
}

// parseTarget reads the address of a lease, which is free text.
func parseTarget(address string, port uint16) target {
	address, port = wire.SplitAddress(address, port)
	if addr, err := netip.ParseAddr(strings.Trim(address, "[]")); err == nil {
		// A zone has no meaning on another machine, and 0.0.0.0 leads to the client's own.
		if addr.Zone() != "" || addr.Unmap().IsUnspecified() {
			return target{}
		}
		return target{addr: addr.Unmap(), port: port}
	}
	if isHostName(address) {
		return target{host: dns.CanonicalName(address), port: port}
	}
	return target{}
}

type instance struct {
	target
	weight   uint16
	ready    bool
	fallback bool // it is held, and counts as ready in a query that finds no ready instance
	// registration names the lease if it has a record, whose weights then count.
	registration *core.Identity
}

// service is a copy of the listed instances of a service. Queries share it.
type service struct {
	byTag       map[string]*tagged // by the tag in lower case; "" has all instances
	tagParents  map[string]bool    // "2" if there is a tag "v1.2"
	size        int                // leases and tags that were read
	listUnready bool               // see Config.Unready
}

// tagged has the instances with one tag. The first query for the tag sorts them.
type tagged struct {
	instances []*instance
	once      sync.Once
	sorted    *endpoints
}

func newService() *service {
	return &service{byTag: make(map[string]*tagged), tagParents: make(map[string]bool)}
}

// addInstance completes an instance from its lease, and adds it.
func (s *service) addInstance(in *instance, spec *lease.Spec) {
	in.target = parseTarget(spec.Address, spec.Port)
	for _, pair := range spec.Meta {
		if pair.Key == weightKey {
			if weight, err := strconv.ParseUint(pair.Value, 10, 16); err == nil {
				in.weight, in.registration = uint16(weight), nil
			}
		}
	}
	s.addToTag("", in)
	for _, tag := range spec.Tags {
		s.addToTag(foldCase(tag), in)
	}
	s.size += len(spec.Tags)
}

func (s *service) addToTag(tag string, in *instance) {
	t := s.byTag[tag]
	if t == nil {
		t = new(tagged)
		s.byTag[tag] = t
		for parent := range parentNames(tag) {
			s.tagParents[parent] = true
		}
	}
	t.instances = append(t.instances, in)
}

// endpointsWithTag returns nil if no instance has the tag.
func (s *service) endpointsWithTag(tag string) *endpoints {
	t := s.byTag[tag]
	if t == nil {
		return nil
	}
	t.once.Do(func() { t.sorted = sortEndpoints(s.applyFallback(t.instances)) })
	return t.sorted
}

// applyFallback returns the instances that a query lists, out of those that match it.
func (s *service) applyFallback(matching []*instance) (listed []*instance) {
	anyReady := slices.ContainsFunc(matching, func(in *instance) bool { return in.ready })
	for _, in := range matching {
		if in.fallback && !anyReady {
			in = new(*in) // other tags share it
			in.ready = true
		}
		if in.ready || s.listUnready {
			listed = append(listed, in)
		}
	}
	return listed
}

// endpoints has one instance for each distinct record of a name, by the type of the record.
type endpoints struct{ a, aaaa, cname, srv pool }

// saysNobody tells whether the answer to a question of that type means that no instance can
// be reached. A missing AAAA record beside an A record does not.
func (e *endpoints) saysNobody(qtype uint16) bool {
	if qtype == dns.TypeSRV {
		return e.srv.isEmpty()
	}
	return e.a.isEmpty() && e.aaaa.isEmpty() && e.cname.isEmpty()
}

func sortEndpoints(instances []*instance) *endpoints {
	e := new(endpoints)
	seen := make(map[target]bool, len(instances))
	addOnce := func(p *pool, key target, in *instance) {
		if !seen[key] {
			seen[key] = true
			p.addInstance(key, in)
		}
	}
	for _, ready := range []bool{true, false} { // of two equal records the ready one stays
		for _, in := range instances {
			if in.ready != ready {
				continue
			}
			switch {
			case in.addr.Is4():
				addOnce(&e.a, target{addr: in.addr}, in)
			case in.addr.Is6():
				addOnce(&e.aaaa, target{addr: in.addr}, in)
			case in.host != "":
				addOnce(&e.cname, target{host: in.host}, in)
			}
			if in.port != 0 {
				addOnce(&e.srv, in.target, in)
			}
		}
	}

	for _, p := range []*pool{&e.a, &e.aaaa, &e.cname, &e.srv} {
		p.sortRings()
	}
	return e
}
