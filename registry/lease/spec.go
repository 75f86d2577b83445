package lease

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/record"
)

// Spec is what a holder registers about itself.
type Spec struct {
	Service string // "" or [A-Za-z0-9._-]{1,64}; with an owner, from PeopleRules on, any text
	Address string
	Port    uint16
	Tags    []string // in the order given, without repetition
	Meta    []Pair   // sorted by Key, without repetition

	// The ties of the lease, which no Patch changes. They need PresenceRules.
	Owner   string
	Parent  Parent
	OnClose OnClose

	// Pinged marks a lease that is renewed without its epoch, and ages in cluster time.
	Pinged bool
	// Check is the health check that keeps the lease draining, or zero. It needs PresenceRules.
	Check CheckResult
	// Contends marks a contender for a lock, also in its events and its end record. Contend sets it from rules level 4 on.
	Contends bool
	// Person is zero without an owner. It needs PeopleRules.
	Person Person
}

// Pair is one entry of a lease's meta.
type Pair struct{ Key, Value string }

// CheckResult is the result of a health check.
type CheckResult struct {
	Critical bool
	Output   string // only with Critical
}

// Parent names the lease with which a child ends. It is zero for a lease that is no child.
type Parent struct {
	ID    string
	Epoch uint64

	// Apply sets the fields below.
	OwnTTL    bool // the child also expires by itself
	SameOwner bool // the child is no device, but belongs to one
}

// OnClose says what happens to a lease when its holder closes its session. See LeaveIdle.
type OnClose struct {
	Leaves  bool
	GraceMS uint32
}

// IsDevice reports whether the lease keeps its owner online.
func (s *Spec) IsDevice() bool { return s.Owner != "" && !s.Parent.SameOwner }

// IsChild reports whether the lease has a parent.
func (s *Spec) IsChild() bool { return s.Parent.Epoch != 0 }

// IsInstance reports whether the lease is an instance of a service: it has a service and no owner,
// and is no child unless an agent registered it. The devices and room memberships of presence are
// not instances.
func (s *Spec) IsInstance() bool {
	return s.Service != "" && s.Owner == "" && (!s.IsChild() || slices.Contains(s.Meta, ConsulMarker))
}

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

func (s *Spec) Equal(o *Spec) bool {
	return s.Service == o.Service && s.Address == o.Address && s.Port == o.Port &&
		slices.Equal(s.Tags, o.Tags) && slices.Equal(s.Meta, o.Meta) &&
		s.Owner == o.Owner && s.Parent == o.Parent && s.OnClose == o.OnClose && s.Pinged == o.Pinged && s.Check == o.Check && s.Contends == o.Contends &&
		s.Person == o.Person
}

func (s *Spec) HasRelations() bool {
	t := s.Relations()
	return t.Any()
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

// Unpack sets all fields except Service and Port, and reuses the slices of s.
func (s *Spec) Unpack(d Details) {
	c := record.Cutter(d)
	s.Address = c.Text()

	n := int(c.Uvarint())
	s.Tags = slices.Grow(s.Tags[:0], n)
	for range n {
		s.Tags = append(s.Tags, c.Text())
	}

	n = int(c.Uvarint())
	s.Meta = slices.Grow(s.Meta[:0], n)
	for range n {
		s.Meta = append(s.Meta, Pair{Key: c.Text(), Value: c.Text()})
	}

	var relations Relations
	if c != "" {
		relations = CutRelations(&c)
	}
	s.setRelations(&relations)
}
