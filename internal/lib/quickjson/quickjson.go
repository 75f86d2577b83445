// Package quickjson decodes JSON with the same results as encoding/json, in about a third of the
// time. It reads the text once, where encoding/json validates it first, and it expects the members
// of an object in the same order as in the one before.
//
// It handles only the usual cases itself. Everything else, and every error, is left to encoding/json.
package quickjson

import (
	"encoding"
	"encoding/json"
	"reflect"
	"sync"
)

// Unmarshal is json.Unmarshal. It may call an unmarshaling method twice for the same text.
func Unmarshal(data []byte, out any) error {
	if decodeQuickly(data, out) {
		return nil
	}
	return json.Unmarshal(data, out)
}

// decodeQuickly decodes into a pointer to a zero value. If it returns false, out is unchanged.
func decodeQuickly(data []byte, out any) bool {
	pointer := reflect.ValueOf(out)
	if pointer.Kind() != reflect.Pointer || pointer.IsNil() || !pointer.Elem().IsZero() {
		return false
	}

	s, v := &scanner{data: data}, pointer.Elem()
	if decoderOf(v.Type())(s, v) && s.isAtEnd() {
		return true
	}

	v.SetZero()
	return false
}

// decoder reads the next value into v, which is zero and addressable. It returns false to give up.
type decoder func(s *scanner, v reflect.Value) bool

// decoders maps a reflect.Type to its decoder. The types of the program limit its size.
var decoders sync.Map

func decoderOf(t reflect.Type) decoder {
	if known, ok := decoders.Load(t); ok {
		return known.(decoder)
	}

	d := newDecoder(t)
	decoders.Store(t, d)
	return d
}

// lazyDecoderOf builds the decoder at its first use. That ends the recursion of a type that
// contains itself, and costs nothing for the members that a response leaves out.
func lazyDecoderOf(t reflect.Type) func() decoder {
	return sync.OnceValue(func() decoder { return decoderOf(t) })
}

func newDecoder(t reflect.Type) decoder {
	switch {
	case t == reflect.TypeFor[json.RawMessage]():
		return decodeRaw
	case t == reflect.TypeFor[map[string]string]():
		return decodeStringMap
	case t == reflect.TypeFor[json.Number](), pointerImplements[json.Unmarshaler](t):
		return decodeSlowly
	case pointerImplements[encoding.TextUnmarshaler](t):
		return decodeText
	}

	switch t.Kind() {
	case reflect.String:
		return decodeString
	case reflect.Bool:
		return decodeBool
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return decodeInt
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return decodeUint
	case reflect.Pointer:
		return newPointerDecoder(t)
	case reflect.Slice:
		return newSliceDecoder(t)
	case reflect.Struct:
		return newStructDecoder(t)
	default:
		return decodeSlowly
	}
}

func pointerImplements[Interface any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[Interface]())
}
