package people

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
)

// flagPrefix begins the tag that makes a lease a flag instead of a membership.
const flagPrefix = "flag:"

// IsFlag reports whether a lease is a person's flag in a room, such as "typing".
func IsFlag(spec *lease.Spec) bool {
	return spec.Owner != "" && spec.Service != "" && slices.ContainsFunc(spec.Tags, IsFlagTag)
}

// IsFlagTag reports whether a tag makes a flag of a person's lease in a room.
func IsFlagTag(tag string) bool { return strings.HasPrefix(tag, flagPrefix) }

// person is the merge of one owner's leases in a room. It is immutable.
type person struct {
	owner   string
	meta    map[string]string
	flags   []string // sorted
	status  string   // "" for online
	profile string   // JSON, or ""
}

// merge returns the person who has these leases, or nil if none of them is a membership.
func merge(leases []lease.Lease) *person {
	p := new(person)
	memberships := slices.DeleteFunc(leases, func(l lease.Lease) bool {
		for _, tag := range l.Spec.Tags {
			if name, isFlag := strings.CutPrefix(tag, flagPrefix); isFlag {
				p.flags = append(p.flags, name)
				return true
			}
		}
		return false
	})
	if len(memberships) == 0 {
		return nil
	}
	slices.Sort(p.flags)
	p.flags, p.meta = slices.Compact(p.flags), presence.MergeMeta(memberships)
	slices.SortFunc(memberships, func(a, b lease.Lease) int { return cmp.Compare(a.Revision, b.Revision) })
	for i := range memberships {
		spec := &memberships[i].Spec
		p.owner, p.status, p.profile = spec.Owner, render.Status(spec.Person.Status, true), cmp.Or(spec.Person.Profile, p.profile)
	}
	return p
}

func (p *person) equal(o *person) bool {
	return p == o || p != nil && o != nil && p.status == o.status && p.profile == o.profile && slices.Equal(p.flags, o.flags) && maps.Equal(p.meta, o.meta)
}

// change is the entry of a person in an event. It has only the fields that differ.
type change struct {
	Owner   string             `json:"owner"`
	Left    bool               `json:"left,omitempty"`
	Meta    map[string]*string `json:"meta,omitempty"` // nil removes a key
	Flags   *[]string          `json:"flags,omitempty"`
	Status  string             `json:"status,omitempty"`
	Profile *map[string]any    `json:"profile,omitempty"` // a nil map removes it
}

// diff returns the change from one state of a person to another. At most one of them is nil.
func diff(from, to *person) change {
	if to == nil {
		return change{Owner: from.owner, Left: true}
	}
	from = cmp.Or(from, new(person))
	c := change{Owner: to.owner, Meta: make(map[string]*string)}
	for key, value := range to.meta {
		if old, had := from.meta[key]; !had || old != value {
			c.Meta[key] = &value
		}
	}
	for key := range from.meta {
		if _, has := to.meta[key]; !has {
			c.Meta[key] = nil
		}
	}
	if !slices.Equal(from.flags, to.flags) {
		c.Flags = new(append([]string{}, to.flags...))
	}
	if from.status != to.status {
		c.Status = cmp.Or(to.status, lease.StatusOnline.String())
	}
	if from.profile != to.profile {
		c.Profile = new(render.Profile(to.profile))
	}
	return c
}
