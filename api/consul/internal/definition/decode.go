package definition

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
)

// Decode decodes the body of a request, if there is one. An agent refuses unknown keys, as Consul
// does. The shared node ignores the harmless ones, and reports one of them to warn.
func (rules Rules) Decode(body []byte, into any, warn func(text string)) error {
	ignored, err := decodeJSON(body, into, rules.OnAgent)
	if ignored != "" {
		warn(fmt.Sprintf("the unknown key %.64s is ignored", ignored))
	}
	if err != nil {
		return invalid("Request decode failed: %v", err)
	}
	return nil
}

// strictObject is a JSON object in which an unknown key may be the misspelling of one that matters.
type strictObject interface {
	// isComplete reports whether every key that matters is given, so that an unknown key cannot
	// be its misspelling. isBody is set if the object is the whole body, not a part of it.
	isComplete(given func(field string) bool, isBody bool) bool
}

// ignoredValue is the type of a key that Consul takes and that has no effect here.
type ignoredValue struct{}

func (*ignoredValue) UnmarshalJSON([]byte) error { return nil }

// decodeJSON decodes an object whose keys may have any case, and may be written in snake_case.
// Unless strict is set it skips harmless unknown keys, and returns one of them.
func decodeJSON(data []byte, into any, strict bool) (ignored string, err error) {
	if len(bytes.TrimSpace(data)) == 0 {
		return "", nil
	}
	err = codec.Guard(data, func() (err error) {
		ignored, err = decodeFolded(data, into, strict)
		return err
	})
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		err = errors.New(p.Detail)
	} else if _, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // name the API, not this package
		err = errors.New(strings.ReplaceAll(err.Error(), "definition.", "consul."))
	}
	return ignored, err
}

func decodeFolded(data []byte, into any, strict bool) (ignored string, err error) {
	var tree any
	decoder, m := json.NewDecoder(bytes.NewReader(data)), keyMatcher{strict: strict, body: reflect.TypeOf(into).Elem()}
	decoder.UseNumber()
	if err = decoder.Decode(&tree); err == nil && len(bytes.TrimSpace(data[decoder.InputOffset():])) > 0 {
		err = errors.New("want one JSON object")
	}
	if err == nil {
		err = m.renameKeys(tree, reflect.TypeOf(into))
	}
	if err == nil {
		data, err = json.Marshal(tree)
	}
	if err == nil {
		err = json.Unmarshal(data, into)
	}
	if err != nil {
		return "", err
	}
	return m.ignored, nil
}

// keyMatcher gives the keys of a JSON value the names of the fields that they stand for.
type keyMatcher struct {
	strict  bool
	body    reflect.Type
	ignored string // an unknown key that was dropped
}

// renameKeys changes value in place. It leaves values that do not fit t to json.Unmarshal.
func (m *keyMatcher) renameKeys(value any, t reflect.Type) error {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	object, _ := value.(map[string]any)
	elements, _ := value.([]any)
	switch {
	case t.Kind() == reflect.Struct && t != reflect.TypeFor[ignoredValue]():
		return m.renameFields(object, t)
	case t.Kind() == reflect.Map:
		elements = slices.Collect(maps.Values(object))
	case t.Kind() != reflect.Slice:
		return nil
	}
	for i, element := range elements {
		if err := m.renameKeys(element, t.Elem()); err != nil {
			return below(strconv.Itoa(i), err)
		}
	}
	return nil
}

func (m *keyMatcher) renameFields(object map[string]any, t reflect.Type) error {
	fields, given := reflect.VisibleFields(t), maps.Clone(object)
	clear(object)
	unknown := ""
	for _, key := range slices.Sorted(maps.Keys(given)) {
		value, name := given[key], foldKey(key)
		i := slices.IndexFunc(fields, func(f reflect.StructField) bool { return !f.Anonymous && strings.EqualFold(f.Name, name) })
		switch {
		case value == nil: // some clients send every field that they know
		case i >= 0:
			if err := m.renameKeys(value, fields[i].Type); err != nil {
				return below(key, err)
			}
			if m.strict && !fits(value, fields[i].Type) {
				return wrongValue(key, fields[i].Type)
			}
			if other := object[fields[i].Name]; other == nil || other == "" || other == false {
				object[fields[i].Name] = value
			}
		case m.strict || definesCheck(key, value):
			return unknownField(key)
		default:
			m.ignored, unknown = key, key
		}
	}
	has := func(field string) bool { return object[field] != nil && object[field] != "" }
	if strict, ok := reflect.Zero(t).Interface().(strictObject); ok && unknown != "" && !strict.isComplete(has, t == m.body) {
		return unknownField(unknown)
	}
	return nil
}

func foldKey(key string) string { return strings.ToLower(strings.ReplaceAll(key, "_", "")) }

// definesCheck tells whether an unknown key looks like a misspelled or misplaced check. Without
// that check, its service would pass for ever.
func definesCheck(key string, value any) bool {
	switch v := value.(type) {
	case []any:
		return slices.ContainsFunc(v, func(element any) bool { return definesCheck(key, element) })
	case map[string]any:
		for inner, value := range v {
			if definesCheck(inner, value) {
				return true
			}
		}
	}
	return slices.Contains([]string{"ttl", "interval", "check", "checks"}, foldKey(key)) || strings.HasPrefix(foldKey(key), "deregister")
}
