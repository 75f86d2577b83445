package lease

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// Spec describes a lease as its holder has registered it.
type Spec struct {
	Service string // "" or [A-Za-z0-9._-]{1,64}; with an owner, from PeopleRules on, any text
	Address string
	Port    uint16
	Tags    []string // in the order given, without repetition
	Meta    []Pair   // sorted by Key, without repetition

	// The relations of the lease, which no Patch changes. They need PresenceRules.
	Owner   string
	Parent  Parent
	OnClose OnClose

	// Pinged marks a lease that is renewed without its epoch, and ages in cluster time.
	Pinged bool
	// Check is the health check that keeps the lease draining, or zero. It needs PresenceRules.
	Check CheckResult
	// Contends marks a contender for a lock, also in its events and its end record.
	// registry.Contend sets it from rules level 4 on.
	Contends bool
	// Person is zero without an owner. It needs PeopleRules.
	Person Person
}

// CheckResult is the result of a health check.
type CheckResult struct {
	Critical bool
	Output   string // only with Critical
}

// Parent names the lease with which a child ends. It is zero for a lease that is not a child.
type Parent struct {
	ID    string
	Epoch uint64

	// Apply sets the fields below.
	OwnTTL    bool // the child also expires by itself
	SameOwner bool // the child is not a device, but belongs to one
}

// OnClose says what happens to a lease when its holder closes its session. See registry.LeaveIdle.
type OnClose struct {
	Leaves  bool
	GraceMS uint32
}

// IsDevice reports whether the lease keeps its owner online.
func (s *Spec) IsDevice() bool { return s.Owner != "" && !s.Parent.SameOwner }

// IsChild reports whether the lease has a parent.
func (s *Spec) IsChild() bool { return s.Parent.Epoch != 0 }

// DeviceOwner returns the owner if the lease is a device, and otherwise "".
func (s *Spec) DeviceOwner() string {
	if s.IsDevice() {
		return s.Owner
	}
	return ""
}

// ObeysKeptDrain reports whether a kept drain holds such a lease at a rules level. The exceptions get
// no traffic: contenders for a lock, and jobs, which are pinged and have neither an address nor a port.
func (s *Spec) ObeysKeptDrain(rules uint32) bool {
	if s.Pinged {
		return rules >= core.PingedDrainRules && (s.Address != "" || s.Port != 0)
	}
	return !s.Contends
}

// Equal reports whether two specs have the same fields.
func (s *Spec) Equal(o *Spec) bool {
	sameEndpoint := s.Service == o.Service && s.Address == o.Address && s.Port == o.Port
	if !sameEndpoint || !slices.Equal(s.Tags, o.Tags) || !slices.Equal(s.Meta, o.Meta) {
		return false
	}
	return s.Relations() == o.Relations()
}

// HasRelations reports whether the lease has any relation.
func (s *Spec) HasRelations() bool {
	relations := s.Relations()
	return relations.Any()
}

// Relations returns the optional fields.
func (s *Spec) Relations() Relations {
	return Relations{
		Owner:    s.Owner,
		Parent:   s.Parent,
		OnClose:  s.OnClose,
		Pinged:   s.Pinged,
		Contends: s.Contends,
		Check:    s.Check,
		Person:   s.Person,
	}
}

func (s *Spec) setRelations(to *Relations) {
	s.Owner = to.Owner
	s.Parent = to.Parent
	s.OnClose = to.OnClose
	s.Pinged = to.Pinged
	s.Contends = to.Contends
	s.Check = to.Check
	s.Person = to.Person
}
