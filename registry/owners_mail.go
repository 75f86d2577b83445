package registry

import "github.com/rollcall/rollcall/registry/internal/mail"

// OwnerMailbox returns the id under which State.Message finds the messages to an owner.
func OwnerMailbox(owner string) string { return mail.OwnerMailbox(owner) }

// WaitingMessages returns the messages after an offset that wait for an owner, oldest first. now is the
// cluster time.
func (s *State) WaitingMessages(ns, owner string, after uint64, limit int, now uint64) (list []Message) {
	for _, m := range s.mail.WaitingMessages(ns, owner, after, limit, now) {
		list = append(list, newMessage(m))
	}
	return list
}
