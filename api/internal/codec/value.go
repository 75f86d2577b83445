// Package codec decodes the bodies and frames of clients strictly: JSON and CBOR
// become the same [Value], so that both are held to the same rules. It refuses what
// encoding/json lets pass: names that are there twice, invalid UTF-8, and anything
// after the value. It encodes values, too, and answers as CBOR.
package codec

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/rollcall/rollcall/api/wire"
)

// Kind is the type of a decoded value.
type Kind uint8

const (
	Null Kind = iota
	Bool
	Number
	Text
	List
	Object
	kindOther // CBOR only: a byte string, a simple value, an infinite number
)

var kindNames = [...]string{"null", "a boolean", "a number", "a string", "a list", "an object", "a value that JSON cannot express"}

func (k Kind) String() string { return kindNames[k] }

// Value is a body, or a part of one, before it is checked against a schema.
type Value struct {
	Kind Kind
	// Text is a string's content, or a number's literal as JSON has it: digits
	// alone are an integer.
	Text    string
	List    []Value
	Members []Member // of an object: no name twice
}

// Member is a member of an object.
type Member struct {
	Name  string
	Value Value
}

const (
	// MaxDepth bounds how deep a body may nest; the deepest of the contract is 3.
	MaxDepth = 16
	// messageDepth bounds how deep one may nest that has a message in it.
	messageDepth = 64
	// maxValues bounds how many values a body may hold, each of which takes some
	// 100 bytes while it is decoded; the most of the contract are 30,002, a batch
	// of 10,000 beats.
	maxValues = 100_000
)

// WholeBody is the field of a problem with the body as a whole.
const WholeBody = "body"

// invalid returns an invalid_request problem of that field.
func invalid(field, format string, args ...any) *wire.Problem {
	p := wire.NewProblem(wire.CodeInvalidRequest, fmt.Sprintf(format, args...))
	p.Field = field
	return p
}

// budget bounds the number of values in a body. It remembers which field of the body
// is being decoded, for the error.
type budget struct {
	used  int
	field string
}

// take counts one value.
func (b *budget) take() error {
	if b.used++; b.used <= maxValues {
		return nil
	}
	return tooManyValues(cmp.Or(b.field, WholeBody))
}

func tooManyValues(field string) error {
	return invalid(field, "%s: the body holds more than %d values", field, maxValues)
}

// firstRepeated returns a name that occurs twice.
func firstRepeated(members []Member) (string, bool) {
	if len(members) < 2 {
		return "", false
	}
	names := slices.Grow(make([]string, 0, 2*usualMembers), len(members)) // on the stack, unless they are many
	for i := range members {
		names = append(names, members[i].Name)
	}
	slices.Sort(names)
	for i, name := range names[1:] {
		if names[i] == name {
			return name, true
		}
	}
	return "", false
}

func repeated(name string) error {
	p := invalid(cmp.Or(name, WholeBody), "%q is there twice", name)
	p.Subcode = wire.SubcodeRepeatedKey
	return p
}

// Integer returns a value that is a whole number of 64 bits without a sign, a
// fraction or an exponent.
func (v Value) Integer() (uint64, bool) {
	if v.Kind != Number {
		return 0, false
	}
	n, err := strconv.ParseUint(v.Text, 10, 64)
	return n, err == nil
}
