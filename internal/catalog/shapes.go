package catalog

import (
	"encoding/json"
	"time"
)

// The parts of a record that are also JSON objects of the Consul API.

// Indexes says when something was created and last changed.
type Indexes struct{ CreateIndex, ModifyIndex uint64 }

// Weights has the weights of a service for DNS.
type Weights struct{ Passing, Warning int }

// DefaultWeights are those of a service that names none.
var DefaultWeights = Weights{Passing: 1, Warning: 1}

// Locality says where a service or a node runs.
type Locality struct{ Region, Zone string }

// ServiceAddress is one of the tagged addresses of a service.
type ServiceAddress struct {
	Address string
	Port    uint16
}

// NamedPort is one of the ports of a service that has several.
type NamedPort struct {
	Name    string
	Port    uint16
	Default bool
}

// Service is a service without its checks.
type Service struct {
	Kind              string `json:",omitempty"`
	ID, Service       string
	Tags              []string
	Address           string
	TaggedAddresses   map[string]ServiceAddress `json:",omitempty"`
	Meta              map[string]string
	Port              uint16
	Ports             []NamedPort `json:",omitempty"`
	SocketPath        string      `json:",omitempty"`
	Weights           Weights
	EnableTagOverride bool
	Locality          Locality `json:",omitzero"`
	Datacenter        string   `json:",omitempty"`
	Watched           bool     `json:",omitempty"` // only an agent's file can say so; see watched.go
	Indexes
}

// DefaultPort returns the port for clients that know of only one.
func (s *Service) DefaultPort() uint16 {
	for _, p := range s.Ports {
		if p.Default && s.Port == 0 {
			return p.Port
		}
	}
	return s.Port
}

// WithDefaultPort returns the service as readers see it, whose Port is the DefaultPort.
func (s *Service) WithDefaultPort() Service {
	shown := *s
	shown.Port = s.DefaultPort()
	return shown
}

// Node is a node without its services and checks.
type Node struct {
	ID, Node, Address, Datacenter string
	TaggedAddresses, Meta         map[string]string
	Locality                      Locality `json:",omitzero"`
	Indexes
}

// CheckName returns the default name of a check of the service.
func (s *Service) CheckName() string { return "Service '" + s.Service + "' check" }

// Session is a session of the Consul API. The lease of its record is its timer.
type Session struct {
	ID, Name, Node string
	LockDelay      Duration
	Behavior, TTL  string
	NodeChecks     []string
	ServiceChecks  []struct{ ID string }
	Indexes
}

// Lifetime returns how long a session lives without a renewal: twice its TTL, as in Consul. It
// is 0 without a TTL, and if s is nil.
func (s *Session) Lifetime() time.Duration {
	if s == nil {
		return 0
	}
	ttl, _ := time.ParseDuration(s.TTL) // validate has refused all errors but that of ""
	return 2 * ttl
}

// Duration is a time.Duration that JSON has as a text such as "10s", or as nanoseconds.
type Duration time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (d *Duration) UnmarshalJSON(data []byte) error {
	var text string
	if json.Unmarshal(data, &text) != nil {
		return json.Unmarshal(data, (*int64)(d))
	}
	if text == "" {
		return nil
	}
	parsed, err := time.ParseDuration(text)
	*d = Duration(parsed)
	return err
}
