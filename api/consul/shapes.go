package consul

import "github.com/rollcall/rollcall/internal/catalog"

// The JSON objects of the Consul API. Filters select their fields by name, and cannot see
// into embedded structs.

type healthCheck struct {
	Node, CheckID, Name, Status, Notes, Output string
	ServiceID, ServiceName                     string
	ServiceTags                                []string
	Type, Interval, Timeout                    string
	ExposedPort                                int
	Definition                                 struct{}
	catalog.Indexes
}

// serviceEntry is an element of /v1/health/service.
type serviceEntry struct {
	Node    catalog.Node
	Service catalog.Service
	Checks  []healthCheck
}

// catalogService is an element of /v1/catalog/service.
type catalogService struct {
	ID, Node, Address, Datacenter       string
	TaggedAddresses, NodeMeta           map[string]string
	ServiceKind, ServiceID, ServiceName string
	ServiceTags                         []string
	ServiceAddress                      string
	ServiceTaggedAddresses              map[string]catalog.ServiceAddress `json:",omitempty"`
	ServiceWeights                      catalog.Weights
	ServiceMeta                         map[string]string
	ServicePort                         uint16
	ServicePorts                        []catalog.NamedPort `json:",omitempty"`
	ServiceSocketPath                   string
	ServiceEnableTagOverride            bool
	ServiceLocality                     catalog.Locality `json:",omitzero"`
	catalog.Indexes
}

// serviceHealth is an element of /v1/agent/health/service.
type serviceHealth struct {
	AggregatedStatus string
	Service          *catalog.Service
	Checks           []healthCheck
}

type member struct {
	Name, Addr string
	Port       uint16
	Tags       map[string]string
	Status     int

	// The versions of Consul's gossip are always 0. Java's consul-client refuses a member without them.
	ProtocolMin, ProtocolMax, ProtocolCur, DelegateMin, DelegateMax, DelegateCur uint8
}

// listOrEmpty returns a list that is never encoded as null.
func listOrEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// mapOrEmpty returns a map that is never encoded as null.
func mapOrEmpty(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}
