package registry

import (
	"strings"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// A room and a service may have the same name, but have no lease in common. The personal leases
// of a name are the room, and tickets reach no others.

// audience says which leases of a service get a message to it.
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
