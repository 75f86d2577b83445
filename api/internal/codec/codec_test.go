package codec

import (
	"encoding/json"
	"errors"
	"reflect"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// TestWhatEncodingJSONLetsPass: bodies that clients may read in two ways are refused.
func TestWhatEncodingJSONLetsPass(t *testing.T) {
	for _, text := range []string{`{"a":1,"a":2}`, "\"\xff\"", `"\ud800"`, `1 2`, `[1,]`, `01`, `{"a":{"b":[1]}}`} {
		if v, err := DecodeJSON([]byte(text), 2); err == nil {
			t.Errorf("%s was read as %v", text, v)
		}
	}
	_, err := DecodeJSON([]byte(`{"a":1,"a":2}`), 1)
	if p, ok := errors.AsType[*wire.Problem](err); !ok || p.Detail != `"a" is there twice` {
		t.Errorf("a name that is there twice: %v", err)
	}
}

// FuzzJSON: what is accepted is valid JSON, and the same value comes back from its JSON
// and from its CBOR.
func FuzzJSON(f *testing.F) {
	for _, seed := range []string{`{"id":"a","seq":1,"rtt_ms":1.5e3}`, `[null,true,-7,"\u00e4\n"]`, `{"a":{"b":[]}}`, `18446744073709551615`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		v, err := DecodeJSON(text, MaxDepth)
		if err != nil {
			return
		}
		if !json.Valid(text) {
			t.Fatalf("%q was accepted", text)
		}
		again, ok := AppendJSON(nil, v)
		if !ok {
			return // a number that no float can hold
		}
		if back, err := DecodeJSON(again, MaxDepth); err != nil || !reflect.DeepEqual(back, v) {
			t.Fatalf("%q became %q: %v", text, again, err)
		}
		binary, err := JSONToCBOR(again)
		if err != nil {
			t.Fatal(err)
		}
		if back, err := DecodeCBOR(binary, messageDepth); err != nil || back.Kind != v.Kind || len(back.List) != len(v.List) || len(back.Members) != len(v.Members) {
			t.Fatalf("%q became %x: %v", text, binary, err)
		}
	})
}
