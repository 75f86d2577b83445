package registry

import (
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/presence"
)

// mailView is what package mail sees of the state. It implements mail.Leases and mail.Quotas.
type mailView struct{ state *State }

func (v mailView) Find(ns, id string) (uint32, bool)   { return v.state.leases.FindID(ns, id) }
func (v mailView) ID(slot uint32) string               { return v.state.leases.At(slot).ID() }
func (v mailView) Link(slot uint32) *lease.MailboxLink { return &v.state.leases.At(slot).Box }

func (v mailView) DeviceOwner(slot uint32) string {
	if relations := v.state.leases.At(slot).Relations(); relations.IsDevice() {
		return relations.Owner
	}
	return ""
}

func (v mailView) TicketOwner(slot uint32) (string, bool) {
	if l := v.state.leases.At(slot); l.ByTicket() {
		return l.Relations().Owner, true
	}
	return "", false
}

func (v mailView) IsPersonal(slot uint32) bool { return v.state.leases.At(slot).IsPersonal() }

func (v mailView) WasPersonal(ns, id string) bool {
	ended := v.state.history.NewestEnd(ns, id)
	return ended != nil && lease.IsPersonal(id, ended.Details.Relations().Owner, ended.Port)
}

func (v mailView) IsRoom(ns, service, sender string) bool {
	return v.state.audienceOf(ns, service, sender) != withoutTickets
}

func (v mailView) AppendDevices(slots []uint32, ns, owner string) []uint32 {
	for _, epoch := range v.state.presence.Find(ns, owner).Devices {
		slot, _ := v.state.leases.FindEpoch(epoch)
		slots = append(slots, slot)
	}
	return slots
}

// Members returns the leases that receive a message to a service, each once: the device of a membership,
// or else the lease itself. The limits apply to the audience of the sender.
func (v mailView) Members(ns, service, sender string) (slots []uint32, scanned int, ok bool) {
	s := v.state
	group, ok := s.leases.FindGroup(ns, service)
	if !ok || service == "" {
		return nil, 0, true
	}

	to := s.audienceOf(ns, service, sender)
	count := s.presence.Count(ns, service)
	scanned = count.Leases // not the number of visits, since hash collisions differ between replicas
	switch to {
	case onlyRoom:
		count = s.presence.RoomCount(ns, service)
	case withoutTickets:
		count = presence.Count{Leases: count.Leases - int(s.leases.Group(group).Tickets)} // the scan counts the owners
	}
	if count.Leases > mail.MaxRecipientLeases || count.Owners > mail.MaxRecipients {
		return nil, 0, false
	}

	recipients := count.Owners
	seen := make(map[uint32]bool, count.Leases)
	owners := make(map[string]bool)
	members := s.leases.SetOf(lease.ByService, ns, service, "")
	s.leases.Visit(members, "", false, func(slot uint32, _ string) bool {
		l := s.leases.At(slot)
		if l.Group != group { // another attribute with the same hash
			return true
		}
		if to == onlyRoom && !l.IsPersonal() {
			return true
		}

		// A membership receives through its device.
		relations := l.Relations()
		if relations.Owner != "" && !relations.IsDevice() {
			device, alive := s.leases.FindEpoch(relations.Parent.Epoch)
			if !alive {
				return true
			}
			slot = device
		}
		if seen[slot] {
			return true
		}
		if to == withoutTickets && s.leases.At(slot).ByTicket() {
			return true
		}

		seen[slot] = true
		slots = append(slots, slot)
		switch {
		case relations.Owner == "":
			recipients++
		case to == withoutTickets && !owners[relations.Owner]:
			owners[relations.Owner] = true
			recipients++
		}
		return recipients <= mail.MaxRecipients
	})

	if recipients > mail.MaxRecipients {
		return nil, scanned, false
	}
	return slots, scanned, true
}

func (v mailView) AdmitsNamespace(ns string) bool { return v.state.AdmitsNamespace(ns) }
func (v mailView) MailQuota() uint64              { return v.state.policy.Quotas().MailBytes }
func (v mailView) OwnerMailLimit() uint64         { return v.state.policy.OwnerMailLimit() }

func (v mailView) IsPerson(ns, owner string) bool  { return v.state.presence.IsPerson(ns, owner) }
func (v mailView) WasDevice(ns, owner string) bool { return v.state.presence.WasDevice(ns, owner) }

func (v mailView) SeemsPerson(ns, owner, sender string) bool {
	return v.state.presence.SeemsPerson(ns, owner, strings.HasPrefix(sender, mail.SenderOwner))
}

// audience says which leases of a service get a message to it.
//
// A room and a service may have the same name, but have no lease in common. The personal leases
// of a name are the room, and tickets reach no others.
type audience uint8

const (
	allLeases      audience = iota
	onlyRoom                // the personal leases
	withoutTickets          // all but the leases of tickets, and the memberships of their devices
)

// audienceOf keeps a room and a service of the same name apart. A ticket writes to the room. Any other
// sender writes to the service, and reaches tickets only if the name has nothing but a room.
func (s *State) audienceOf(ns, service, sender string) audience {
	switch {
	case s.core.Rules < core.RoomRules, s.presence.HasOnlyRoom(ns, service):
		return allLeases
	case strings.HasPrefix(sender, mail.SenderOwner):
		return onlyRoom
	}
	return withoutTickets
}
