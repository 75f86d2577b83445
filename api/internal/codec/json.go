package codec

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/wire"
)

// jsonReader reads one JSON text (RFC 8259) strictly: valid UTF-8, no name
// twice in an object, no lone surrogates, nothing after the value. (Package
// encoding/json lets all four pass, and matches names in any case.)
type jsonReader struct {
	data    []byte
	at      int
	deepest int
	budget  budget
}

// byteOrderMark is U+FEFF, with which editors on Windows begin files (RFC 8259
// section 8.1 allows readers to ignore it).
const byteOrderMark = "\ufeff"

// DecodeJSON decodes one JSON text, whose lists and objects may nest as deep as
// deepest. Its errors are a *wire.Problem.
func DecodeJSON(body []byte, deepest int) (Value, error) {
	body = bytes.TrimPrefix(body, []byte(byteOrderMark))
	if !utf8.Valid(body) {
		return Value{}, invalid(WholeBody, "the body is not valid UTF-8")
	}
	r := jsonReader{data: body, deepest: deepest}
	v, err := r.value(1)
	if err != nil {
		return Value{}, err
	}
	r.space()
	if r.at < len(r.data) {
		return Value{}, r.wrong("the body has more data after its JSON value")
	}
	return v, nil
}

func (r *jsonReader) wrong(what string) *wire.Problem {
	return invalid(WholeBody, "the body is not valid JSON: %s (byte %d)", what, r.at)
}

// peek returns the next byte, 0 at the end (which is nowhere valid JSON).
func (r *jsonReader) peek() byte {
	if r.at < len(r.data) {
		return r.data[r.at]
	}
	return 0
}

func (r *jsonReader) space() {
	for {
		switch r.peek() {
		case ' ', '\t', '\n', '\r':
			r.at++
		default:
			return
		}
	}
}

// next skips space and takes b if it is next.
func (r *jsonReader) next(b byte) bool {
	r.space()
	if r.peek() != b {
		return false
	}
	r.at++
	return true
}

func (r *jsonReader) value(depth int) (Value, error) {
	if err := r.budget.take(); err != nil {
		return Value{}, err
	}
	r.space()
	switch b := r.peek(); {
	case b == '{' || b == '[':
		if depth > r.deepest {
			return Value{}, r.wrong(fmt.Sprintf("it nests deeper than %d", r.deepest))
		}
		r.at++
		if b == '{' {
			return r.object(depth)
		}
		return r.list(depth)
	case b == '"':
		s, err := r.str()
		return Value{Kind: Text, Text: s}, err
	case b == '-' || IsDigit(b):
		return r.number()
	default:
		return r.word()
	}
}

// usualMembers is how many members most bodies and frames have at most.
const usualMembers = 8

func (r *jsonReader) object(depth int) (Value, error) {
	v := Value{Kind: Object}
	if r.next('}') {
		return v, nil
	}
	if depth == 1 {
		v.Members = make([]Member, 0, usualMembers)
	}
	for {
		m, err := r.member(depth)
		if err != nil {
			return Value{}, err
		}
		v.Members = append(v.Members, m)
		if r.next(',') {
			continue
		}
		if !r.next('}') {
			return Value{}, r.wrong("want , or } in an object")
		}
		if name, twice := firstRepeated(v.Members); twice {
			return Value{}, repeated(name)
		}
		return v, nil
	}
}

func (r *jsonReader) member(depth int) (Member, error) {
	r.space()
	if r.peek() != '"' {
		return Member{}, r.wrong("want the name of a member")
	}
	name, err := r.str()
	if err != nil {
		return Member{}, err
	}
	if !r.next(':') {
		return Member{}, r.wrong("want : after a name")
	}
	if depth == 1 {
		r.budget.field = name
	}
	v, err := r.value(depth + 1)
	return Member{name, v}, err
}

func (r *jsonReader) list(depth int) (Value, error) {
	v := Value{Kind: List}
	if r.next(']') {
		return v, nil
	}
	for {
		item, err := r.value(depth + 1)
		if err != nil {
			return Value{}, err
		}
		v.List = append(v.List, item)
		if r.next(',') {
			continue
		}
		if !r.next(']') {
			return Value{}, r.wrong("want , or ] in a list")
		}
		return v, nil
	}
}

func (r *jsonReader) word() (Value, error) {
	for _, w := range [...]struct {
		text string
		kind Kind
	}{{"null", Null}, {"true", Bool}, {"false", Bool}} {
		if rest := r.data[r.at:]; len(rest) >= len(w.text) && string(rest[:len(w.text)]) == w.text {
			r.at += len(w.text)
			return Value{Kind: w.kind, Text: w.text}, nil
		}
	}
	return Value{}, r.wrong("want a value")
}

// IsDigit tells whether a byte is an ASCII digit.
func IsDigit(b byte) bool { return b >= '0' && b <= '9' }

func (r *jsonReader) digits() (n int) {
	for IsDigit(r.peek()) {
		r.at++
		n++
	}
	return n
}

func (r *jsonReader) number() (Value, error) {
	from := r.at
	if r.peek() == '-' {
		r.at++
	}
	first := r.peek()
	if n := r.digits(); n == 0 || n > 1 && first == '0' {
		return Value{}, r.wrong("malformed number")
	}
	if r.peek() == '.' {
		r.at++
		if r.digits() == 0 {
			return Value{}, r.wrong("malformed number")
		}
	}
	if b := r.peek(); b == 'e' || b == 'E' {
		r.at++
		if b := r.peek(); b == '+' || b == '-' {
			r.at++
		}
		if r.digits() == 0 {
			return Value{}, r.wrong("malformed number")
		}
	}
	return Value{Kind: Number, Text: string(r.data[from:r.at])}, nil
}

// str reads a string; its opening quote is next.
func (r *jsonReader) str() (string, error) {
	r.at++
	var unescaped []byte // the string up to its last escape; nil without one
	for from := r.at; ; {
		r.at += plainLength(r.data[r.at:])
		switch r.peek() {
		case '"':
			s := r.data[from:r.at]
			if unescaped != nil {
				s = append(unescaped, s...)
			}
			r.at++
			return string(s), nil
		case '\\':
			unescaped = append(unescaped, r.data[from:r.at]...)
			r.at++
			char, err := r.escape()
			if err != nil {
				return "", err
			}
			unescaped, from = utf8.AppendRune(unescaped, char), r.at
		default:
			return "", r.wrong("a string is unterminated or contains a control character")
		}
	}
}

// plainLength returns how many bytes at the start of a text stand for themselves in a JSON string.
func plainLength[T string | []byte](text T) int {
	for i := range len(text) {
		if b := text[i]; b < ' ' || b == '"' || b == '\\' {
			return i
		}
	}
	return len(text)
}

// escape reads what follows a backslash.
func (r *jsonReader) escape() (rune, error) {
	const letters, chars = `"\/bfnrt`, "\"\\/\b\f\n\r\t"
	b := r.peek()
	r.at++
	if i := strings.IndexByte(letters, b); i >= 0 {
		return rune(chars[i]), nil
	}
	if b == 'u' {
		return r.unicode()
	}
	return 0, r.wrong("unknown escape")
}

// unicode reads what follows \u, with the second half of a surrogate pair.
func (r *jsonReader) unicode() (rune, error) {
	high, ok := r.hex4()
	if !ok {
		return 0, r.wrong(`want four hexadecimal digits after \u`)
	}
	if !utf16.IsSurrogate(high) {
		return high, nil
	}
	if r.at+1 < len(r.data) && r.data[r.at] == '\\' && r.data[r.at+1] == 'u' {
		r.at += 2
		if low, ok := r.hex4(); ok {
			if char := utf16.DecodeRune(high, low); char != utf8.RuneError {
				return char, nil
			}
		}
	}
	return 0, r.wrong("half of a surrogate pair")
}

func (r *jsonReader) hex4() (rune, bool) {
	if r.at+4 > len(r.data) {
		return 0, false
	}
	n, err := strconv.ParseUint(string(r.data[r.at:r.at+4]), 16, 16)
	if err != nil {
		return 0, false
	}
	r.at += 4
	return rune(n), true
}

// AppendJSON appends a value as compact JSON, numbers as they were written. It
// is false for what has no JSON form, and for a number beyond what a float of
// 64 bits can hold, which could not be read again.
func AppendJSON(dst []byte, v Value) (_ []byte, ok bool) {
	switch v.Kind {
	case Null:
		return append(dst, "null"...), true
	case Bool:
		return append(dst, v.Text...), true
	case Number:
		_, err := strconv.ParseFloat(v.Text, 64)
		return append(dst, v.Text...), err == nil
	case Text:
		return AppendJSONText(dst, v.Text), true
	case List:
		return appendJSONList(dst, v.List)
	case Object:
		return appendJSONObject(dst, v.Members)
	}
	return dst, false
}

func appendJSONList(dst []byte, list []Value) (_ []byte, ok bool) {
	dst = append(dst, '[')
	for i, item := range list {
		if dst, ok = AppendJSON(AppendComma(dst, i), item); !ok {
			return dst, false
		}
	}
	return append(dst, ']'), true
}

func appendJSONObject(dst []byte, members []Member) (_ []byte, ok bool) {
	dst = append(dst, '{')
	for i, m := range members {
		dst = append(AppendJSONText(AppendComma(dst, i), m.Name), ':')
		if dst, ok = AppendJSON(dst, m.Value); !ok {
			return dst, false
		}
	}
	return append(dst, '}'), true
}

const hexDigits = "0123456789abcdef"

// AppendJSONText appends a string; what is not valid UTF-8 cannot be in it.
func AppendJSONText(dst []byte, text string) []byte {
	plain := plainLength(text)
	dst = append(append(slices.Grow(dst, len(text)+len(`""`)), '"'), text[:plain]...)
	for i := plain; i < len(text); i++ {
		switch b := text[i]; {
		case b == '"' || b == '\\':
			dst = append(dst, '\\', b)
		case b >= ' ':
			dst = append(dst, b)
		case b == '\n':
			dst = append(dst, `\n`...)
		default:
			dst = append(dst, `\u00`...)
			dst = append(dst, hexDigits[b>>4], hexDigits[b&15])
		}
	}
	return append(dst, '"')
}

// AppendComma appends a comma before every item of a list but the first.
func AppendComma(dst []byte, i int) []byte {
	if i > 0 {
		dst = append(dst, ',')
	}
	return dst
}
