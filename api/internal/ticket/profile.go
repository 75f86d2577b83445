package ticket

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
	"strconv"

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
	value, err := codec.DecodeJSON(text, maxProfileDepth)
	if err != nil || len(text) > wire.MaxProfile {
		return "", Invalid("has a claim public_profile beyond %d bytes or %d levels: shorten it, and name pictures by their URL", wire.MaxProfile, maxProfileDepth)
	}
	if isRounded(value) {
		return "", Invalid("has a number beyond 2^53 in its claim public_profile, which clients would round: make it a string")
	}
	return string(text), nil
}

func isRounded(v codec.Value) bool {
	if v.Kind == codec.Number {
		n, _ := strconv.ParseFloat(v.Text, 64)
		return math.Abs(n) >= 1<<53
	}
	return slices.ContainsFunc(v.List, isRounded) || slices.ContainsFunc(v.Members, func(m codec.Member) bool { return isRounded(m.Value) })
}

// hashRooms returns a hash of a set of rooms and patterns, which is never 0. It sorts the list. Users
// may name rooms, so the hash has to be a cryptographic one.
func hashRooms(rooms []string) uint64 {
	slices.Sort(rooms)
	text, _ := json.Marshal(slices.Compact(rooms))
	sum := sha256.Sum256(text)
	return binary.LittleEndian.Uint64(sum[:]) | 1
}
