package consul

// The JSON objects of the Consul API. Filters select their fields by name, and cannot see
// into embedded structs.

type indexes struct{ CreateIndex, ModifyIndex uint64 }

type weights struct{ Passing, Warning int }

var defaultWeights = weights{Passing: 1, Warning: 1}

type locality struct{ Region, Zone string }

type serviceAddress struct {
	Address string
	Port    uint16
}

type service struct {
	Kind              string `json:",omitempty"`
	ID, Service       string
	Tags              []string
	Address           string
	TaggedAddresses   map[string]serviceAddress `json:",omitempty"`
	Meta              map[string]string
	Port              uint16
	Weights           weights
	EnableTagOverride bool
	Locality          locality `json:",omitzero"`
	Datacenter        string   `json:",omitempty"`
	indexes
}

type catalogNode struct {
	ID, Node, Address, Datacenter string
	TaggedAddresses, Meta         map[string]string
	Locality                      locality `json:",omitzero"`
	indexes
}

type healthCheck struct {
	Node, CheckID, Name, Status, Notes, Output string
	ServiceID, ServiceName                     string
	ServiceTags                                []string
	Type                                       string
	Definition                                 struct{}
	indexes
}

// serviceEntry is an element of /v1/health/service.
type serviceEntry struct {
	Node    catalogNode
	Service service
	Checks  []healthCheck
}

// catalogService is an element of /v1/catalog/service.
type catalogService struct {
	ID, Node, Address, Datacenter       string
	TaggedAddresses, NodeMeta           map[string]string
	ServiceKind, ServiceID, ServiceName string
	ServiceTags                         []string
	ServiceAddress                      string
	ServiceTaggedAddresses              map[string]serviceAddress `json:",omitempty"`
	ServiceWeights                      weights
	ServiceMeta                         map[string]string
	ServicePort                         uint16
	ServiceEnableTagOverride            bool
	ServiceLocality                     locality `json:",omitzero"`
	indexes
}

// serviceHealth is an element of /v1/agent/health/service.
type serviceHealth struct {
	AggregatedStatus string
	Service          service
	Checks           []healthCheck
}

type member struct {
	Name, Addr string
	Port       uint16
	Tags       map[string]string
	Status     int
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
