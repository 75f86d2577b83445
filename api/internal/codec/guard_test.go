package codec

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

// measureJSON returns the number of values in valid JSON, and its depth, by the library's tokens.
func measureJSON(text []byte) (values, deepest int) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	for depth := 0; ; {
		token, err := decoder.Token()
		switch {
		case err != nil:
			return values, deepest
		case token == json.Delim(']') || token == json.Delim('}'):
			depth--
			continue
		case token == json.Delim('[') || token == json.Delim('{'):
			depth++
		}
		values, deepest = values+1, max(deepest, depth)
	}
}

// FuzzGuard: Guard sees the same nesting as encoding/json, in a value and after it.
func FuzzGuard(f *testing.F) {
	for _, seed := range []string{`{"a":[1,{"b":null}],"c":{}}`, `"[[\"[\\"`, `["]]]\u005c",[]]`, `"\`, `]]`, `1`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		passes := func(body string) bool { return Guard([]byte(body), func() error { return nil }) == nil }
		if passes(string(text)); !json.Valid(text) {
			return
		}
		values, depth := measureJSON(text)
		if values > maxValues/2 || depth >= messageDepth {
			return
		}
		nest := func(n int, inner string) string { return strings.Repeat("[", n) + inner + strings.Repeat("]", n) }
		for _, deepest := range []int{messageDepth, messageDepth + 1} {
			for _, body := range []string{nest(deepest-depth, string(text)), nest(1, string(text)+","+nest(deepest-1, ""))} {
				if got := passes(body); got != (deepest == messageDepth) {
					t.Fatalf("%q of depth %d passes: %t", body, deepest, got)
				}
			}
		}
	})
}

// countDecoded returns the number of values and names in what the library has decoded.
func countDecoded(decoded any) int {
	n := 1
	switch d := decoded.(type) {
	case []any:
		for _, item := range d {
			n += countDecoded(item)
		}
	case map[string]any:
		for _, value := range d {
			n += 1 + countDecoded(value)
		}
	}
	return n
}

// FuzzCountCBOR: countCBOR counts the items that the library decodes. Only the chunks and ends of
// items of indefinite length add to that.
func FuzzCountCBOR(f *testing.F) {
	for _, seed := range []string{
		"\xa2\x61a\x82\x01\xf6\x61b\x43\x80\x80\x80", "\x82\xfb\x40\x09\x21\xfb\x54\x44\x2d\x18\x19\x80\x80",
		"\x9f\x7f\x61a\x61b\xff\xff", "\x82\x78\x02ab\x00", "\x5b\xff\xff\xff\xff\xff\xff\xff\xff", "\x1b\x00",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		got := countCBOR(body)
		var decoded any
		if deepCBORDecoder.Unmarshal(body, &decoded) != nil {
			return
		}
		const end = 0xff
		if want := countDecoded(decoded); got < want || got > want && !bytes.Contains(body, []byte{end}) {
			t.Fatalf("%x has %d items, counted %d", body, want, got)
		}
	})
}
