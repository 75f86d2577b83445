package catalog

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// metaWeight is the key in a lease's meta for the weight of its SRV record.
const metaWeight = "weight"

// Traffic is the part of a live lease that decides whether, where and how much it is called.
// The audit log records every change of it, whichever request made the change. A new field must also be
// kept in registry.Result.Previous.
type Traffic struct {
	drains, critical bool
	address          string
	port             uint16
	tags             []string
	weight           string
}

// TrafficOf returns the Traffic of a lease.
func TrafficOf(l *lease.Lease) Traffic {
	return Traffic{
		drains: Drains(l), critical: l.Spec.Check.Critical,
		address: l.Spec.Address, port: l.Spec.Port, tags: l.Spec.Tags, weight: weightIn(l.Spec.Meta, ""),
	}
}

func weightIn(meta []lease.Pair, fallback string) string {
	if i := slices.IndexFunc(meta, func(p lease.Pair) bool { return p.Key == metaWeight }); i >= 0 {
		return meta[i].Value
	}
	return fallback
}

// Patched returns what a patch asks for. It serves where no result has the changed lease.
func (t Traffic) Patched(p *registry.Patch) Traffic {
	if p.Check != nil {
		t.drains, t.critical = p.Check.Critical, p.Check.Critical
	}
	if p.State != nil {
		t.drains = *p.State == lease.Draining
		t.critical = t.critical && t.drains
	}
	if p.Address != nil {
		t.address = *p.Address
	}
	if p.Port != nil {
		t.port = *p.Port
	}
	if p.Tags != nil {
		t.tags = *p.Tags
	}
	if p.Meta != nil {
		t.weight = weightIn(*p.Meta, "")
	}
	if p.Merge != nil {
		if slices.Contains(p.Merge.Remove, metaWeight) {
			t.weight = ""
		}
		t.weight = weightIn(p.Merge.Set, t.weight)
	}
	return t
}

// TrafficChange is the difference between two values of Traffic. The zero value is no change.
type TrafficChange struct {
	State  string // the new state, if it has changed
	Check  string // the new status of the check, if it has changed
	Fields string // the names of the other changed fields, with commas between them
}

// ChangeTo returns the change from t to after.
func (t Traffic) ChangeTo(after Traffic) (c TrafficChange) {
	if t.drains != after.drains {
		if c.State = lease.Alive.String(); after.drains {
			c.State = lease.Draining.String()
		}
	}
	if after.critical && !t.critical {
		c.Check = Critical
	} else if t.critical && !after.drains { // a drain also clears critical, although the check has not passed
		c.Check = Passing
	}

	var fields []string
	note := func(name string, changed bool) {
		if changed {
			fields = append(fields, name)
		}
	}
	note("address", t.address != after.address)
	note("port", t.port != after.port)
	note("tags", !slices.Equal(t.tags, after.tags))
	note(metaWeight, t.weight != after.weight)
	c.Fields = strings.Join(fields, ",")
	return c
}

// Audit returns the action and the attributes of the change's audit record, or "" if there is no change.
func (c TrafficChange) Audit() (action string, attrs []any) {
	for _, attr := range [][2]string{{"state", c.State}, {"check", c.Check}, {"changed", c.Fields}} {
		if attr[1] != "" {
			action, attrs = "update", append(attrs, attr[0], attr[1])
		}
	}
	if c.State != "" {
		action = "drain"
	}
	return action, attrs
}
