package codec

import (
	"encoding/json"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"
)

// lenientCBOR reads whatever is well-formed.
var lenientCBOR = must(cbor.DecOptions{
	MaxNestedLevels:  65_535,
	MaxArrayElements: 1 << 30,
	MaxMapPairs:      1 << 30,
	UTF8:             cbor.UTF8DecodeInvalid,
}.DecMode())

// FindJSON returns a member of an object that [DecodeJSON] refuses, if the object is
// well-formed JSON all the same: it nests too deeply, has too many values, half a
// surrogate pair or a name twice. A member that is not there is a Value of the kind Null.
func FindJSON(body []byte, name string) (v Value, wellFormed bool) {
	if !utf8.Valid(body) || !json.Valid(body) {
		return Value{}, false
	}
	defer takeTurn(body)()
	var members map[string]json.RawMessage
	_ = json.Unmarshal(body, &members) // any other value has no members
	v, _ = DecodeJSON(members[name], 1)
	return v, true
}

// FindCBOR is [FindJSON] for CBOR.
func FindCBOR(body []byte, name string) (v Value, wellFormed bool) {
	if lenientCBOR.Wellformed(body) != nil {
		return Value{}, false
	}
	defer takeTurn(body)()
	var members map[string]cbor.RawMessage
	_ = lenientCBOR.Unmarshal(body, &members)
	v, _ = DecodeCBOR(members[name], 1)
	return v, true
}
