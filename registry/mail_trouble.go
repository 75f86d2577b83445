package registry

import (
	"strings"
	"unicode"

	"github.com/rollcall/rollcall/registry/mail"
)

// SeemsPerson reports whether the owner who has missed a sender's message is a person. One that the cluster
// has never seen counts as a person if a ticket has written to it, or if its namespace has people and no
// device with a similar name.
func (v mailView) SeemsPerson(ns, owner, sender string) bool {
	s := v.state
	if o := s.owners.Find(ns, owner); o.WasSeen() || len(o.Devices) > 0 {
		return v.IsPerson(ns, owner)
	}
	if strings.HasPrefix(sender, mail.SenderOwner) {
		return true
	}

	online, offline := s.CountOwners(ns, false)
	return online+offline > 0 && !s.hasSimilarDevice(ns, owner)
}

// hasSimilarDevice reports whether the name of a device begins with the same letters as another name, up to
// the first character that is no letter.
func (s *State) hasSimilarDevice(ns, name string) bool {
	end := strings.IndexFunc(name, func(r rune) bool { return !unicode.IsLetter(r) })
	if end <= 0 {
		return false
	}

	q := OwnerQuery{NS: ns, Prefix: name[:end], Online: true, Offline: true, Limit: 1}
	return len(s.OwnersOfKind(q, true)) > 0
}
