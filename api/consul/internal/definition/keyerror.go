package definition

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/rollcall/rollcall/internal/catalog"
)

// keyError is about an unknown key of a JSON value, or one with a wrong value.
type keyError struct {
	path    []string
	text    string
	unknown bool
	cause   error // may be nil
}

func (e *keyError) Error() string { return e.text }
func (e *keyError) Unwrap() error { return e.cause }

// Path returns the keys and indexes that lead to the key, and the key itself.
func (e *keyError) Path() []string { return e.path }

func unknownField(key string) error {
	return &keyError{path: []string{key}, text: fmt.Sprintf("json: unknown field %.64q", key), unknown: true}
}

func wrongValue(key string, t reflect.Type) error {
	text := fmt.Sprintf("the key %.64q wants %s", key, describeType(t))
	if isDuration(t) {
		text = "invalid duration: " + text // clients of Consul look for these words
	}
	return &keyError{path: []string{key}, text: text}
}

func isDuration(t reflect.Type) bool {
	return t == reflect.TypeFor[catalog.Duration]() || t == reflect.TypeFor[checkTTL]()
}

// below notes that err is about a part of the value of a key or an index.
func below(step string, err error) error {
	if e, ok := errors.AsType[*keyError](err); ok {
		e.path = append([]string{step}, e.path...)
	}
	return err
}

func fits(value any, t reflect.Type) bool {
	data, err := json.Marshal(value)
	return err == nil && json.Unmarshal(data, reflect.New(t).Interface()) == nil
}

// describeType says in a user's words which values fit a type.
func describeType(t reflect.Type) string {
	if isDuration(t) {
		return "a duration with a unit, such as 10s"
	}
	switch t.Kind() {
	case reflect.Pointer:
		return describeType(t.Elem())
	case reflect.String:
		return "a text"
	case reflect.Bool:
		return "true or false"
	case reflect.Uint16:
		return "a number from 0 to 65535"
	case reflect.Slice:
		return "a list, each item of which is " + describeType(t.Elem())
	case reflect.Map:
		return "a set of keys, each with " + describeType(t.Elem())
	case reflect.Struct:
		return "a set of keys with values"
	default:
		return "a whole number"
	}
}
