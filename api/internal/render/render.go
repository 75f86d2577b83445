// Package render turns the records of the registry into the types of package wire, and
// encodes those of the hot paths without allocating.
package render

import (
	"encoding/json"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/watch"
)

// heartbeatEvery is how many heartbeats a client should send within a TTL, so that two may
// be lost.
const heartbeatEvery = 3

// Lease returns a live lease for clients. remaining is the time left by this node's
// lease clock in milliseconds, negative past the TTL.
func Lease(l *lease.Lease, remaining int64, rtt *wire.RTT) wire.Lease {
	shown := mapLease(l, remaining, rtt)
	shown.Tags, shown.Meta = append([]string{}, l.Spec.Tags...), metaMap(l.Spec.Meta) // [] rather than null
	shown.Profile = Profile(l.Spec.Person.Profile)
	return shown
}

// mapLease is Lease without allocations: it shares Tags with l and leaves out Meta and Profile. It is
// the only list of the fields of a lease; every encoding follows from it and from wire.Lease.
func mapLease(l *lease.Lease, remaining int64, rtt *wire.RTT) wire.Lease {
	return wire.Lease{
		NS:          l.NS,
		ID:          l.ID,
		Service:     l.Spec.Service,
		Address:     l.Spec.Address,
		Port:        int(l.Spec.Port),
		Tags:        l.Spec.Tags,
		State:       l.State.String(),
		HeldReason:  l.HeldReason,
		WasDraining: l.Resumes == lease.Draining,
		Epoch:       l.Epoch,
		Seq:         l.Seq,
		TTLMS:       int64(l.TTL),
		ExpiresInMS: max(0, remaining),
		GrantedAt:   wire.Time(l.GrantedAt),
		RenewedAt:   wire.Time(l.RenewedAt),
		Renewals:    l.Renewals,
		Missed:      l.Missed,
		Late:        remaining < 0,
		RTTMS:       rtt,
		Revision:    l.Revision,
		Owner:       l.Spec.Owner,
		Parent:      parent(&l.Spec),
		Check:       Check(&l.Spec),
		Pinged:      l.Spec.Pinged,
		Contends:    l.Spec.Contends,
		Status:      Status(l.Spec.Person.Status, l.Spec.Service != ""),
		Idle:        l.Spec.Person.Idle,
	}
}

// Status returns the name of a status, or "" for online. A room does not learn who is invisible to followers.
func Status(s lease.Status, inRoom bool) string {
	if s == lease.StatusOnline || s == lease.StatusInvisible && inRoom {
		return ""
	}
	return s.String()
}

// Profile decodes the profile of a person, or returns nil for none.
func Profile(text string) map[string]any {
	if text == "" {
		return nil
	}
	var profile map[string]any
	_ = json.Unmarshal([]byte(text), &profile) // it was encoded from such a map
	return profile
}

// Check returns the critical check of a lease, or nil.
func Check(spec *lease.Spec) *wire.Check {
	if !spec.Check.Critical {
		return nil
	}
	return &wire.Check{Status: wire.CheckCritical, Output: spec.Check.Output}
}

func parent(spec *lease.Spec) *wire.Parent {
	if !spec.IsChild() {
		return nil
	}
	return &wire.Parent{ID: spec.Parent.ID, Epoch: spec.Parent.Epoch}
}

// Presence returns the presence of an owner for clients.
func Presence(owner string, p presence.Presence) wire.Presence {
	return wire.Presence{Owner: owner, Online: p.Online, LastSeen: wire.Time(p.LastSeen), Status: Status(p.Status, false)}
}

func metaMap(pairs []lease.Pair) map[string]string {
	meta := make(map[string]string, len(pairs))
	for _, p := range pairs {
		meta[p.Key] = p.Value
	}
	return meta
}

// Certificate returns the end record of a lease, nil for nil.
func Certificate(c *lease.EndRecord) *wire.Certificate {
	if c == nil {
		return nil
	}
	spec, _ := c.Spec()
	shown := mapCertificate(c, &spec)
	if len(spec.Tags) > 0 {
		shown.Tags = &spec.Tags
	}
	if len(spec.Meta) > 0 {
		shown.Meta = new(metaMap(spec.Meta))
	}
	return &shown
}

// mapCertificate is Certificate without Tags and Meta. spec is zero if it is not known.
func mapCertificate(c *lease.EndRecord, spec *lease.Spec) wire.Certificate {
	return wire.Certificate{
		NS:               c.NS,
		ID:               c.ID,
		Service:          c.Service,
		Epoch:            c.Epoch,
		Cause:            c.Cause.String(),
		At:               wire.Time(c.At),
		Revision:         c.Revision,
		Judge:            c.Leader,
		Term:             c.Term,
		LastSeq:          c.LastSeq,
		LastRenewalAgeMS: c.LastRenewalAgeMS,
		LastRenewedAt:    wire.Time(c.RenewedAt),
		TTLMS:            int64(c.TTL),
		OverdueMS:        c.OverdueMS,
		Missed:           c.Missed,
		JudgeStallMS:     uint64(c.LeaderStallMS),
		EvictedBy:        c.EvictedBy,
		WithParent:       c.WithParent,
		Failed:           c.Failed,
		Reason:           c.Reason,
		Address:          spec.Address,
		Port:             int(spec.Port),
		Owner:            spec.Owner,
		Parent:           parent(spec),
		Pinged:           spec.Pinged,
		Check:            Check(spec),
		Contends:         spec.Contends,
	}
}

// Gone returns what the certificate says about an id that is not alive.
func Gone(c *lease.EndRecord) wire.Gone {
	return wire.Gone{
		NS:          c.NS,
		ID:          c.ID,
		Service:     c.Service,
		State:       c.Cause.String(), // each cause is also the name of a state
		Epoch:       c.Epoch,
		Seq:         c.LastSeq,
		TTLMS:       int64(c.TTL),
		Missed:      c.Missed,
		Revision:    c.Revision,
		Certificate: Certificate(c),
	}
}

// Grant returns the response to a registration.
func Grant(result *registry.Result) wire.Grant {
	l := result.Lease
	return wire.Grant{
		NS:               l.NS,
		ID:               l.ID,
		Epoch:            l.Epoch,
		Seq:              l.Seq,
		TTLMS:            int64(l.TTL),
		ExpiresInMS:      max(0, result.RemainingMS),
		HeartbeatEveryMS: int64(l.TTL) / heartbeatEvery,
		Revision:         result.Revision,
		Pending:          result.Pending,
		ReplacedEpoch:    result.ReplacedEpoch,
	}
}

// Event returns an event for clients.
func Event(e *history.Event) wire.Event {
	shown := wire.Event{
		Revision:    e.Revision,
		Type:        e.Type.String(),
		NS:          e.NS,
		ID:          e.ID,
		Service:     e.Service,
		Epoch:       e.Epoch,
		At:          wire.Time(e.At),
		Certificate: Certificate(e.EndRecord),
		OwnerFirst:  e.OwnerFirst,
		OwnerLast:   e.OwnerLast,
	}
	if e.Lease != nil {
		l := Lease(e.Lease, remainingAt(e.Lease, e.At), nil)
		shown.Lease, shown.Owner = &l, l.Owner
	} else if e.Before != nil {
		shown.Owner = e.Before.Spec.Owner
	}
	return shown
}

// Watched returns an event for one watch.
func Watched(e *watch.Event) wire.Event {
	shown := Event(e.Event)
	shown.LeavesFilter = e.Leaves
	return shown
}

// remainingAt returns how many milliseconds of its TTL a lease had left at a wall-clock
// time, 0 past its TTL. The result is the same on every node.
func remainingAt(l *lease.Lease, at int64) int64 {
	if l.State == lease.Held {
		return 0
	}
	return max(0, int64(l.TTL)-max(0, at-l.RenewedAt))
}

// Renewed returns the response to an accepted heartbeat.
func Renewed(id string, epoch, seq uint64, result *registry.BeatResult, revision uint64) wire.Renewed {
	return wire.Renewed{
		ID:               id,
		Epoch:            epoch,
		Seq:              seq,
		TTLMS:            int64(result.TTL),
		ExpiresInMS:      int64(result.RemainingMS),
		HeartbeatEveryMS: int64(result.TTL) / heartbeatEvery,
		Pending:          int(result.Pending),
		Duplicate:        result.Code == core.Duplicate,
		Revision:         revision,
	}
}

// Services returns the counts of services.
func Services(counts []query.ServiceCount) []wire.Service {
	shown := make([]wire.Service, len(counts))
	for i, c := range counts {
		shown[i] = wire.Service{
			Service: c.Service, Alive: c.Alive, Draining: c.Draining, Held: c.Held, Revision: c.Revision, Owners: c.Owners,
		}
	}
	return shown
}

// Token describes a token without its hash.
func Token(t *policy.Token, now time.Time) wire.Token {
	state := wire.TokenActive
	switch {
	case t.RevokedAt != 0:
		state = wire.TokenRevoked
	case t.Expired(now.UnixMilli()):
		state = wire.TokenExpired
	}
	role, backup := t.Role, t.Role == policy.BackupRole
	if backup {
		role = wire.RoleReader
	}

	services := t.Services
	if t.HasNoServices() {
		services = nil
	}

	return wire.Token{
		ID: t.ID, Name: t.Name, Role: role, Backup: backup, State: state, Namespaces: t.Namespaces, IDs: t.IDs,
		Services: services, NoServices: t.HasNoServices(), SendTo: t.SendTo,
		CreatedAt: wire.Time(t.CreatedAt), CreatedBy: t.CreatedBy, ExpiresAt: wire.Time(t.ExpiresAt), RevokedAt: wire.Time(t.RevokedAt),
	}
}
