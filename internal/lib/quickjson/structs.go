package quickjson

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
)

// maxFields is the number of bits in the set of the fields that an object has named.
const maxFields = 64

// field is a field of a struct, or of a struct that it embeds.
type field struct {
	name    string
	key     string // the name with its quotes and colon
	index   []int
	decoder func() decoder

	// successor is the position of the field that last followed this one. It is only a guess.
	successor atomic.Int32
}

// structDecoder holds the fields of a struct, in their order.
type structDecoder []*field

func newStructDecoder(t reflect.Type) decoder {
	var d structDecoder
	if !d.addFields(t, nil) || len(d) == 0 || len(d) > maxFields {
		return decodeSlowly
	}
	return d.decode
}

// addFields adds the fields of the struct at an index. It returns false if one of them needs the
// finer rules of encoding/json.
func (d *structDecoder) addFields(t reflect.Type, at []int) bool {
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		index := slices.Concat(at, f.Index)
		name, options, _ := strings.Cut(tag, ",")
		name = cmp.Or(name, f.Name)

		switch {
		case tag == "-":
		case f.Anonymous:
			if tag != "" || f.Type.Kind() != reflect.Struct || !d.addFields(f.Type, index) {
				return false
			}
		case !f.IsExported():
		case !isPlainName(name), d.hasSimilar(name), strings.Contains(options, "string"):
			return false
		default:
			*d = append(*d, &field{name: name, key: `"` + name + `":`, index: index, decoder: lazyDecoderOf(f.Type)})
		}
	}
	return true
}

func isPlainName(name string) bool {
	return strings.Trim(name, "_0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ") == ""
}

// hasSimilar reports whether encoding/json, which ignores case, would find a field for a name.
func (d *structDecoder) hasSimilar(name string) bool {
	return slices.ContainsFunc(*d, func(f *field) bool { return strings.EqualFold(f.name, name) })
}

func (d *structDecoder) decode(s *scanner, v reflect.Value) bool {
	if s.peek() != '{' {
		return s.takeWord("null")
	}

	var seen uint64
	var previous *field
	return s.readList('{', '}', func() bool {
		i, found := d.takeKey(s, previous)
		if !found {
			return d.skipMember(s)
		}
		if seen&(1<<i) != 0 { // encoding/json merges the two values
			return false
		}

		seen |= 1 << i
		f := (*d)[i]
		previous = f
		return f.decoder()(s, v.FieldByIndex(f.index))
	})
}

// takeKey reads the key of a field, and returns the field's position. previous is nil for the first key.
func (d *structDecoder) takeKey(s *scanner, previous *field) (i int, found bool) {
	guess := 0
	if previous != nil {
		guess = int(previous.successor.Load())
	}
	if s.takeWord((*d)[guess].key) {
		return guess, true
	}

	for i, f := range *d {
		if !s.takeWord(f.key) {
			continue
		}
		if previous != nil {
			previous.successor.Store(int32(i))
		}
		return i, true
	}
	return 0, false
}

// skipMember skips a member, unless its key is another spelling of a field's.
func (d *structDecoder) skipMember(s *scanner) bool {
	key, ok := s.readKey()
	return ok && !d.hasSimilar(string(key)) && s.skipValue()
}
