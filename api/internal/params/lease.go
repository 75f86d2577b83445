package params

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

func milliseconds(d time.Duration) uint32 { return uint32(d.Milliseconds()) }

// Grant takes the members of a wire.Registration.
func (f *Members) Grant(limits backend.Limits) *registry.Grant {
	return f.grantUnder(f.parent(), limits)
}

func (f *Members) grantUnder(parent lease.Parent, limits backend.Limits) *registry.Grant {
	cmd := &registry.Grant{Spec: lease.Spec{Parent: parent, OnClose: f.onClose()}}
	if !cmd.Spec.IsChild() {
		cmd.TTL = milliseconds(limits.DefaultTTL)
	}
	cmd.Spec.Owner, _ = f.Text(Owner, IsOwner)
	cmd.Spec.Service, _ = f.Text("service", IsService)
	cmd.Spec.Address, _ = f.Text("address", isAddress)
	cmd.Spec.Port, _ = f.port()
	cmd.Spec.Tags, _ = f.tags("tags")
	cmd.Spec.Meta, _ = f.meta()
	if p := f.person(); p != nil {
		cmd.Choice, cmd.Written, cmd.Spec.Person.Idle = p.Choice, p.Written, p.Idle != nil && *p.Idle
	}
	cmd.Continues, _ = f.integer("continues", 0, wire.Unknown)
	if check := f.check(); check != nil {
		cmd.Draining, cmd.Spec.Check = check.Critical, *check
	}
	valid := f.Problem == nil
	if ttl, ok := f.integer("ttl_ms", uint64(milliseconds(limits.MinTTL)), uint64(milliseconds(limits.MaxTTL))); ok {
		cmd.TTL = uint32(ttl)
	} else if valid && f.Problem != nil {
		f.Problem.Detail += fmt.Sprintf(" (this node has --min-ttl %v and --max-ttl %v)", limits.MinTTL, limits.MaxTTL)
	}
	return cmd
}

// Patch takes the members of a wire.Patch.
func (f *Members) Patch(ns, id string) *registry.Patch {
	p := &registry.Patch{NS: ns, ID: id, Epoch: f.Epoch()}
	p.State = optional(f.state())
	p.Address = optional(f.Text("address", isAddress))
	p.Port = optional(f.port())
	p.Tags = optional(f.tags("tags"))
	p.Meta = optional(f.meta())
	p.Person = f.person()
	if p.Check = f.check(); p.Check != nil && p.State != nil {
		f.Fail(Check, "state is also given: want one of them")
	}
	if p.Merge = f.metaMerge(); p.Merge != nil && p.Meta != nil {
		f.Fail("merge_meta", "meta is also given: want one of them")
	}
	return p
}

// Epoch takes the epoch that a request must name.
func (f *Members) Epoch() uint64 {
	epoch, ok := f.integer("epoch", 1, wire.Unknown)
	f.Require("epoch", ok)
	return epoch
}

func optional[T any](v T, there bool) *T {
	if !there {
		return nil
	}
	return &v
}

func (f *Members) port() (uint16, bool) {
	n, ok := f.integer("port", 0, math.MaxUint16)
	return uint16(n), ok
}

// state takes the state that a holder may ask for.
func (f *Members) state() (lease.State, bool) {
	v, ok := f.TakeKind("state", codec.Text)
	if !ok {
		return 0, false
	}
	state, known := lease.ParseState(v.Text)
	if !known || state != lease.Alive && state != lease.Draining {
		f.Fail("state", "is %q: want draining or alive", v.Text)
		return 0, false
	}
	return state, true
}

// tags takes a list of tags.
func (f *Members) tags(name string) ([]string, bool) {
	v, ok := f.TakeKind(name, codec.List)
	if !ok {
		return nil, false
	}
	if len(v.List) > wire.MaxTags {
		f.Fail(name, "%d tags: at most %d", len(v.List), wire.MaxTags)
		return nil, false
	}
	return f.appendTexts(make([]string, 0, len(v.List)), name, v.List, isTag), true
}

// appendTexts appends the strings of a list in the order given, each once. They must satisfy a rule.
func (f *Members) appendTexts(dst []string, name string, list []codec.Value, ok Rule) []string {
	for i, item := range list {
		if item.Kind != codec.Text {
			f.Fail(name, "number %d is %s: want a string", i, item.Kind)
		} else if complaint := ok(item.Text); complaint != "" {
			f.Fail(name, "number %d: %s", i, complaint)
		} else if !slices.Contains(dst, item.Text) {
			dst = append(dst, item.Text)
		}
	}
	return dst
}

// meta takes the meta, sorted by key.
func (f *Members) meta() ([]lease.Pair, bool) {
	v, ok := f.TakeKind("meta", codec.Object)
	if !ok {
		return nil, false
	}
	if len(v.Members) > wire.MaxMetaPairs {
		f.Fail("meta", "%d pairs: at most %d", len(v.Members), wire.MaxMetaPairs)
		return nil, false
	}
	pairs := make([]lease.Pair, len(v.Members))
	for i, m := range v.Members {
		if complaint := metaComplaint(m); complaint != "" {
			f.Fail("meta", "%q: %s", m.Name, complaint)
			return nil, false
		}
		pairs[i] = lease.Pair{Key: m.Name, Value: m.Value.Text}
	}
	slices.SortFunc(pairs, func(a, b lease.Pair) int { return strings.Compare(a.Key, b.Key) })
	return pairs, true
}

func metaComplaint(m codec.Member) string {
	if complaint := isMetaKey(m.Name); complaint != "" {
		return "the key: " + complaint
	}
	if m.Value.Kind != codec.Text {
		return "is " + m.Value.Kind.String() + ": want a string"
	}
	return isMetaValue(m.Value.Text)
}
