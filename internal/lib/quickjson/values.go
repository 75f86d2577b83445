package quickjson

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"
)

// decodeSlowly passes one value to encoding/json.
func decodeSlowly(s *scanner, v reflect.Value) bool {
	raw, ok := s.readRaw()
	return ok && json.Unmarshal(raw, v.Addr().Interface()) == nil
}

func decodeRaw(s *scanner, v reflect.Value) bool {
	raw, ok := s.readRaw()
	v.SetBytes(bytes.Clone(raw))
	return ok
}

func decodeText(s *scanner, v reflect.Value) bool {
	if s.peek() != '"' {
		return decodeSlowly(s, v)
	}

	text, ok := s.readString()
	return ok && v.Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText(text) == nil
}

func decodeString(s *scanner, v reflect.Value) bool {
	if s.peek() != '"' {
		return s.takeWord("null")
	}

	text, ok := s.readString()
	v.SetString(string(text))
	return ok
}

func decodeBool(s *scanner, v reflect.Value) bool {
	if s.takeWord("true") {
		v.SetBool(true)
		return true
	}
	return s.takeWord("false") || s.takeWord("null")
}

func decodeInt(s *scanner, v reflect.Value) bool {
	n, ok := s.readNatural()
	if !ok {
		return decodeSlowly(s, v)
	}

	v.SetInt(n)
	return !v.OverflowInt(n)
}

func decodeUint(s *scanner, v reflect.Value) bool {
	n, ok := s.readNatural()
	if !ok {
		return decodeSlowly(s, v)
	}

	v.SetUint(uint64(n))
	return !v.OverflowUint(uint64(n))
}

func decodeStringMap(s *scanner, v reflect.Value) bool {
	if s.peek() != '{' {
		return s.takeWord("null")
	}

	// The pairs are collected first, because a map that grows is built twice.
	type pair struct{ key, value []byte }
	pairs := make([]pair, 0, 32)
	ok := s.readList('{', '}', func() bool {
		key, ok := s.readKey()
		if !ok {
			return false
		}

		value, ok := s.readString()
		pairs = append(pairs, pair{key, value})
		return ok
	})

	m := make(map[string]string, len(pairs))
	for _, p := range pairs {
		m[string(p.key)] = string(p.value)
	}

	v.Set(reflect.ValueOf(m))
	return ok
}

func newPointerDecoder(t reflect.Type) decoder {
	if t.Name() != "" { // a named pointer type hides the methods of its element
		return decodeSlowly
	}

	element := lazyDecoderOf(t.Elem())
	return func(s *scanner, v reflect.Value) bool {
		if s.takeWord("null") {
			return true
		}

		v.Set(reflect.New(t.Elem()))
		return element()(s, v.Elem())
	}
}

func newSliceDecoder(t reflect.Type) decoder {
	if t.Elem().Kind() == reflect.Uint8 { // base64
		return decodeSlowly
	}

	element := lazyDecoderOf(t.Elem())
	empty := reflect.MakeSlice(t, 0, 0)
	return func(s *scanner, v reflect.Value) bool {
		if s.takeWord("null") {
			return true
		}

		v.Set(empty)
		decodeElement := element()
		return s.readList('[', ']', func() bool {
			n := v.Len()
			if n == v.Cap() {
				v.Grow(max(n, 2))
			}

			v.SetLen(n + 1)
			return decodeElement(s, v.Index(n))
		})
	}
}
