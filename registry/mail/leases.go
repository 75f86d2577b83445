package mail

import "github.com/rollcall/rollcall/registry/lease"

// MaxDevices is how many devices an owner may have. It bounds the work of a message to the owner.
const MaxDevices = 1000

// Leases is what mail needs to know of live leases and their owners. A slot identifies a lease until
// the lease ends.
type Leases interface {
	// Find returns the lease of an id.
	Find(ns, id string) (slot uint32, alive bool)
	// ID returns the id of a lease.
	ID(slot uint32) string
	// Link returns where a lease keeps the link to its mailbox. The Store updates it.
	Link(slot uint32) *lease.MailboxLink
	// DeviceOwner returns the owner of a lease that is a device, and otherwise "".
	DeviceOwner(slot uint32) string
	// TicketOwner returns the owner of a lease that a ticket has registered.
	TicketOwner(slot uint32) (owner string, byTicket bool)
	// IsPersonal reports whether a lease stands for a person.
	IsPersonal(slot uint32) bool
	// WasPersonal is IsPersonal for the newest end record of an id.
	WasPersonal(ns, id string) bool
	// IsPerson reports whether an owner is known to be a person.
	IsPerson(ns, owner string) bool
	// SeemsPerson is IsPerson with a guess for an unknown owner, who has missed a sender's message.
	// No command may depend on it.
	SeemsPerson(ns, owner, sender string) bool
	// WasDevice reports whether an owner's id was its own name when it was last seen.
	WasDevice(ns, owner string) bool
	// IsRoom reports whether a sender's message to a service is one to a room.
	IsRoom(ns, service, sender string) bool
	// AppendDevices appends the devices of an owner, oldest first.
	AppendDevices(slots []uint32, ns, owner string) []uint32
	// Members returns the leases that receive a sender's message to a service, in the same order on
	// every replica, and how many leases it has scanned. ok is false if there are too many.
	Members(ns, service, sender string) (slots []uint32, scanned int, ok bool)
}

// LinkFor returns the mailbox link for a new lease of an id.
func (s *Store) LinkFor(ns, id string) lease.MailboxLink {
	if b := s.mailbox(ns, id); b != nil {
		return lease.MailboxLink(b.local + 1)
	}
	return 0
}

// Pending returns the number of pending messages for a lease. It is called for every heartbeat.
func (s *Store) Pending(link lease.MailboxLink) uint32 {
	if link == 0 {
		return 0
	}
	return uint32(len(s.boxes[link-1].pending))
}

// linked returns the mailbox of a link, or nil.
func (s *Store) linked(link lease.MailboxLink) *mailbox {
	if link == 0 {
		return nil
	}
	return s.boxes[link-1]
}

// mailboxOf returns the mailbox of a live lease, or nil.
func (s *Store) mailboxOf(slot uint32) *mailbox { return s.linked(*s.leases.Link(slot)) }

// linkLease links the live lease of a mailbox's id to the mailbox.
func (s *Store) linkLease(b *mailbox) {
	if slot, alive := s.leases.Find(b.NS, b.ID); alive {
		*s.leases.Link(slot) = lease.MailboxLink(b.local + 1)
	}
}

// deviceOf returns the device that has the id of a mailbox, and its owner. Without one, owner is "".
func (r *Reader) deviceOf(b *mailbox) (slot uint32, owner string) {
	slot, alive := r.leases.Find(b.NS, b.ID)
	if !alive {
		return 0, ""
	}
	return slot, r.leases.DeviceOwner(slot)
}
