package params

import "github.com/rollcall/rollcall/registry"

// Discard takes the members of a wire.Discard.
func (f *Members) Discard(ns, id string) *registry.Discard {
	messages, ok := f.messageIDs("ids")
	f.Require("ids", ok)
	return &registry.Discard{NS: ns, ID: id, Messages: messages}
}
