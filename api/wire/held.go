package wire

import "strings"

// FallbackNote ends the held reason of a lease whose protection rule has the option "fallback". The
// reason travels with every lease and event, so all readers agree, whichever node they ask.
const FallbackNote = "; served while no instance is alive"

// IsFallback reports whether a lease with this held reason gets traffic when a query finds no
// instance that is alive, provided that it was not draining.
func IsFallback(heldReason string) bool { return strings.HasSuffix(heldReason, FallbackNote) }
