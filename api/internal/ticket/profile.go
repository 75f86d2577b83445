package ticket

import (
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
)

// maxProfileDepth keeps a lease with a profile within the limits of its readers' decoders.
const maxProfileDepth = 4

// encodeProfile returns a profile as responses have it, or "" for an empty one.
func encodeProfile(profile map[string]any) (string, *wire.Problem) {
	if len(profile) == 0 {
		return "", nil
	}
	text, _ := codec.EncodeJSONValue(profile) // it was decoded from JSON
	if _, err := codec.DecodeJSON(text, maxProfileDepth); err != nil || len(text) > wire.MaxProfile {
		return "", Invalid("has a claim public_profile beyond %d bytes or %d levels: shorten it, and name pictures by their URL", wire.MaxProfile, maxProfileDepth)
	}
	return string(text), nil
}
