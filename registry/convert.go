package registry

import (
	"unsafe"

	"github.com/rollcall/rollcall/registry/internal/mail"
	"github.com/rollcall/rollcall/registry/internal/policy"
)

// An exported type such as Token repeats the fields of a topic's type. Its documentation must show
// them, and apidiff reports an alias for a type of another package as an incompatible change.
// These functions convert slices of such types without a copy. The compiler accepts the conversion of
// the pointers only if both types have the same underlying type.

func asTokens(list []policy.Token) []Token {
	return unsafe.Slice((*Token)(unsafe.SliceData(list)), len(list))
}

func asExpiries(list []policy.TokenExpiry) []TokenExpiry {
	return unsafe.Slice((*TokenExpiry)(unsafe.SliceData(list)), len(list))
}

func asTicketKeys(list []policy.TicketKey) []TicketKey {
	return unsafe.Slice((*TicketKey)(unsafe.SliceData(list)), len(list))
}

func fromMessageIDs(list []MessageID) []mail.MessageID {
	return unsafe.Slice((*mail.MessageID)(unsafe.SliceData(list)), len(list))
}
