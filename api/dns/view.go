package dns

import (
	"regexp"
	"strings"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/backend"
	records "github.com/rollcall/rollcall/internal/catalog"
)

// viewSource is the source of an agent. It caches only the services that are queried.
type viewSource struct {
	view      backend.View
	namespace string // the only one, in lower case
	self      string // the address of the shared node, unless it has a record

	directories cache[*directory]
	services    cache[*service]
}

func (v *viewSource) status() api.Status { return v.view.Status() }

func (v *viewSource) servesNamespace(folded string) bool {
	return folded == consulNamespace || folded == v.namespace
}

func (v *viewSource) weightOf(in *instance) uint16 { return in.weight }

func (v *viewSource) findEndpoints(name parsedName) (found *endpoints, isParent bool) {
	return selectEndpoints(name, v.findService, v.serviceNames)
}

// hashedName matches the names that records.LeaseService makes up.
var hashedName = regexp.MustCompile(`^([^.]*-)?[0-9a-f]{12}$`)

// findService returns a service by the name that its leases have, or nil.
func (v *viewSource) findService(name string) *service {
	instances, version := v.view.Service(name)
	if instances == nil && hashedName.MatchString(name) {
		if registered := v.serviceNames().spellings[name]; registered != nil {
			instances, version = v.view.Service(registered[0])
		}
	}
	if instances == nil {
		return nil
	}
	return v.services.load(name, version, func() (*service, int) {
		svc := newService()
		for in := range instances {
			if svc.size++; foldCase(in.Spec.Service) == name {
				svc.addInstance(&instance{weight: clampWeight(in.Weight), ready: !in.Fallback, fallback: in.Fallback}, &in.Spec)
			}
		}
		return svc, svc.size
	})
}

// serviceNames returns a directory in which the spelling of a hashed name is the registered name.
func (v *viewSource) serviceNames() *directory {
	names, version := v.view.ServiceNames()
	return v.directories.load(serviceLabel, version, func() (dir *directory, size int) {
		dir = newDirectory()
		for name := range names {
			size++
			if hashed := records.LeaseService(name); hashed != name {
				dir.spellings[hashed] = []string{name}
			} else if strings.Contains(name, ".") {
				dir.addName(name)
			}
		}
		return dir, size
	})
}

func (v *viewSource) findNode(name string) (found *record, isParent bool) {
	if found = v.readNode(name); found != nil {
		return found, false
	}
	names, version := v.view.NodeNames()
	dir := v.directories.load(nodeLabel, version, func() (dir *directory, size int) {
		dir = newDirectory()
		for name := range names {
			dir.addName(name)
			size++
		}
		return dir, size
	})
	return dir.findNode(name, v.readNode)
}

func (v *viewSource) readNode(name string) *record {
	address, meta, found := v.view.Node(name, v.self)
	if !found {
		return nil
	}
	return newRecord(&records.Record{Node: &records.Node{Address: address, Meta: meta}})
}
