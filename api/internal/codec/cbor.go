package codec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/fxamacker/cbor/v2"
)

// The modes read and write CBOR (RFC 8949) with the names of the JSON, and times as RFC 3339 text.
var (
	cborEncoder                  = must(cbor.EncOptions{TextMarshaler: cbor.TextMarshalerTextString}.UserBufferEncMode())
	cborDecoder, deepCBORDecoder = newCBORDecoder(MaxDepth), newCBORDecoder(messageDepth)
)

// must panics if the library refuses options. They are constants, so a mistake shows in any test.
func must[M any](mode M, err error) M {
	if err != nil {
		panic("options of CBOR: " + err.Error())
	}
	return mode
}

func newCBORDecoder(deepest int) cbor.DecMode {
	return must(cbor.DecOptions{
		DupMapKey:       cbor.DupMapKeyEnforcedAPF,
		MaxNestedLevels: deepest,
		TagsMd:          cbor.TagsForbidden,
		UTF8:            cbor.UTF8RejectInvalid,
		DefaultMapType:  reflect.TypeFor[map[string]any](),
	}.DecMode())
}

// MarshalCBOR encodes an answer as CBOR.
func MarshalCBOR(body any) ([]byte, error) { return cborEncoder.Marshal(body) }

// DecodeCBOR decodes one CBOR item, which may nest as deep as deepest: MaxDepth or
// messageDepth. Its errors are a *wire.Problem.
func DecodeCBOR(body []byte, deepest int) (Value, error) {
	dec := cborDecoder
	if deepest > MaxDepth {
		dec = deepCBORDecoder
	}
	if countCBOR(body) > 2*maxValues { // names count, too. The library would decode them all first
		return Value{}, tooManyValues(WholeBody)
	}
	var decoded any
	err := dec.Unmarshal(body, &decoded)
	if twice, ok := errors.AsType[*cbor.DupMapKeyError](err); ok {
		return Value{}, repeated(fmt.Sprint(twice.Key))
	}
	if err != nil {
		return Value{}, invalid(WholeBody, "the body is not valid CBOR: %s", strings.TrimPrefix(err.Error(), "cbor: "))
	}
	var t cborTree
	return t.value(decoded, 1)
}

// cborTree turns what the library decoded into values.
type cborTree struct{ budget budget }

func (t *cborTree) value(decoded any, depth int) (Value, error) {
	if err := t.budget.take(); err != nil {
		return Value{}, err
	}
	switch d := decoded.(type) {
	case []any:
		return t.list(d, depth)
	case map[string]any:
		return t.object(d, depth)
	}
	return cborScalar(decoded), nil
}

func (t *cborTree) list(items []any, depth int) (Value, error) {
	v := Value{Kind: List}
	for _, item := range items {
		child, err := t.value(item, depth+1)
		if err != nil {
			return Value{}, err
		}
		v.List = append(v.List, child)
	}
	return v, nil
}

func (t *cborTree) object(object map[string]any, depth int) (Value, error) {
	v := Value{Kind: Object}
	for _, name := range slices.Sorted(maps.Keys(object)) {
		if depth == 1 {
			t.budget.field = name
		}
		child, err := t.value(object[name], depth+1)
		if err != nil {
			return Value{}, err
		}
		v.Members = append(v.Members, Member{name, child})
	}
	return v, nil
}

func cborScalar(decoded any) Value {
	switch d := decoded.(type) {
	case nil:
		return Value{Kind: Null}
	case bool:
		return Value{Kind: Bool, Text: strconv.FormatBool(d)}
	case uint64:
		return Value{Kind: Number, Text: strconv.FormatUint(d, 10)}
	case int64:
		return Value{Kind: Number, Text: strconv.FormatInt(d, 10)}
	case float64:
		if !math.IsNaN(d) && !math.IsInf(d, 0) { // with an exponent, so that it does not look like an integer
			return Value{Kind: Number, Text: strconv.FormatFloat(d, 'e', -1, 64)}
		}
	case string:
		return Value{Kind: Text, Text: d}
	}
	return Value{Kind: kindOther}
}

// The major types of CBOR that JSON has (RFC 8949 section 3.1).
const (
	CBORUint   = 0 << 5
	cborNegint = 1 << 5
	cborBytes  = 2 << 5
	CBORText   = 3 << 5
	CBORList   = 4 << 5
	CBORMap    = 5 << 5
	CBORSimple = 7 << 5
)

// JSONToCBOR converts a JSON text that AppendJSON wrote. Integers of 64 bits stay
// integers, all other numbers become floats.
func JSONToCBOR(text []byte) (cbor.RawMessage, error) {
	v, err := DecodeJSON(text, messageDepth)
	if err != nil {
		return nil, fmt.Errorf("a message's body: %w", err)
	}
	return AppendCBOR(make([]byte, 0, len(text)), v), nil
}

// AppendCBOR appends a value as CBOR.
func AppendCBOR(dst []byte, v Value) []byte {
	switch v.Kind {
	case Bool:
		return AppendCBORBool(dst, v.Text == "true")
	case Number:
		return appendCBORNumber(dst, v.Text)
	case Text:
		return AppendCBORText(dst, v.Text)
	case List:
		dst = AppendCBORHead(dst, CBORList, uint64(len(v.List)))
		for _, item := range v.List {
			dst = AppendCBOR(dst, item)
		}
		return dst
	case Object:
		dst = AppendCBORHead(dst, CBORMap, uint64(len(v.Members)))
		for _, m := range v.Members {
			dst = AppendCBOR(AppendCBORText(dst, m.Name), m.Value)
		}
		return dst
	}
	return append(dst, CBORSimple|22) // null
}

// AppendCBORText appends a text string.
func AppendCBORText(dst []byte, text string) []byte {
	return append(AppendCBORHead(dst, CBORText, uint64(len(text))), text...)
}

// AppendCBORBool appends a boolean.
func AppendCBORBool(dst []byte, is bool) []byte {
	if is {
		return append(dst, CBORSimple|21)
	}
	return append(dst, CBORSimple|20)
}

func appendCBORNumber(dst []byte, text string) []byte {
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return AppendCBORHead(dst, CBORUint, n)
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n < 0 {
		return AppendCBORHead(dst, cborNegint, uint64(-(n + 1)))
	}
	f, _ := strconv.ParseFloat(text, 64) // what is in range was checked when it came
	return binary.BigEndian.AppendUint64(append(dst, CBORSimple|27), math.Float64bits(f))
}

// AppendCBORHead appends the head of an item: its major type and its number.
func AppendCBORHead(dst []byte, major byte, n uint64) []byte {
	switch {
	case n < 24:
		return append(dst, major|byte(n))
	case n <= math.MaxUint8:
		return append(dst, major|24, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(dst, major|25), uint16(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(dst, major|26), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, major|27), n)
}
