package definition

import (
	"cmp"
	"strings"

	"github.com/rollcall/rollcall/internal/catalog"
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

// Plain returns the service without the keys that are ignored.
func (d *catalogServiceDefinition) Plain() *catalog.Service { return &d.plainService }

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

// Validate checks a registration, fills in its defaults, and moves Check to Checks.
func (b *catalogRegistration) Validate() error {
	switch {
	case !catalog.IsText(b.Node, maxName):
		return invalid("Must provide node: a name of at most %d bytes", maxName)
	case !isAddress(b.Address) && (b.Address != "" || !b.SkipNodeUpdate):
		return invalid("Must provide address if SkipNodeUpdate is not set: a host that clients can reach")
	case len(b.NodeMeta) > maxMeta:
		return invalid("Invalid NodeMeta: want at most %d pairs", maxMeta)
	}
	if b.Check != nil {
		b.Checks = append(b.Checks, *b.Check)
	}
	for _, d := range b.Checks {
		if d.Node != "" && !strings.EqualFold(d.Node, b.Node) {
			return invalid("Invalid check: its node %q is not the node %q of the registration", d.Node, b.Node)
		}
		if err := validateCheck(new(d.Check())); err != nil {
			return err
		}
	}
	if b.Service == nil {
		return nil
	}
	if b.Service.Watched {
		return errWatchedOutsideFile
	}
	return cmp.Or(normalizeService(b.Service.Plain()), checkPorts(b.Service.Plain()))
}

// Check returns the check as a record stores it.
func (d catalogCheck) Check() catalog.Check {
	return catalog.Check{ID: cmp.Or(d.CheckID, d.Name), Name: d.Name, Status: d.Status, Notes: d.Notes, Output: catalog.CutOutput(d.Output), Type: d.Type}
}
