package params

import (
	"bytes"
	"encoding/json"
	"net/url"
	"reflect"
	"testing"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// FuzzRegistration: the JSON decoder accepts only what encoding/json accepts
// and means the same by it, and CBOR of it is the same registration.
func FuzzRegistration(f *testing.F) {
	for _, seed := range []string{
		`{"service":"web","address":"10.0.0.5","port":8080,"tags":["v2","v2"],"meta":{"zone":"a","b":"\u00e9\ud83d\ude00"},"ttl_ms":10000}`,
		`{}`, `{"ttl_ms":500}`, `{"meta":{"a":"1","a":"2"}}`, `{"tags":["\ud800"]}`, "{\"tags\":[\"\xff\"]}", `{"port":1e3}`, `{"Port":1}`,
		`{"service":"\"\\\/\b\f\n\r\t"}`, `[[[[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]]]]`, "\xa1\x64port\x18\x50", "\xa1\x61\xff\x01", "\xbf\xff",
	} {
		f.Add([]byte(seed))
	}
	limits, _ := backend.CompleteLimits(backend.Limits{})
	f.Fuzz(func(t *testing.T, body []byte) {
		_, _ = decodeGrant(body, codec.CBOR, limits) // must not panic
		if _, err := codec.DecodeJSON(body, codec.MaxDepth); err == nil && !json.Valid(bytes.TrimPrefix(body, []byte("\ufeff"))) {
			t.Fatalf("%q is not JSON", body)
		}
		reg, err := decodeGrant(body, codec.JSON, limits)
		if err != nil || len(body) == 0 {
			return
		}
		var plain wire.Registration
		dec := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(body, []byte("\ufeff"))))
		dec.DisallowUnknownFields()
		if err := dec.Decode(&plain); err != nil {
			t.Fatalf("%q is accepted, but: %v", body, err)
		}
		if plain.Service != reg.Spec.Service || plain.Address != reg.Spec.Address || plain.Port != int(reg.Spec.Port) || len(plain.Meta) != len(reg.Spec.Meta) {
			t.Fatalf("%q: %+v, encoding/json says %+v", body, reg, plain)
		}
		same, err := decodeGrant(asCBOR(t, body), codec.CBOR, limits)
		if err != nil || !reflect.DeepEqual(same, reg) {
			t.Fatalf("%q: %+v, as CBOR %+v, %v", body, reg, same, err)
		}
	})
}

func decodeGrant(body []byte, m codec.Media, limits backend.Limits) (*registry.Grant, error) {
	if len(body) == 0 {
		body, m = []byte("{}"), codec.JSON
	}
	f := Decoded(codec.Decode(body, m))
	grant := f.Grant(limits)
	return grant, f.Done()
}

// asCBOR translates JSON whose numbers are integers.
func asCBOR(t *testing.T, body []byte) []byte {
	t.Helper()
	dec := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(body, []byte("\ufeff"))))
	dec.UseNumber()
	var v map[string]any
	if err := dec.Decode(&v); err != nil {
		t.Fatal(err)
	}
	for name, item := range v {
		if n, ok := item.(json.Number); ok {
			i, err := n.Int64()
			if err != nil {
				t.Fatal(err)
			}
			v[name] = i
		}
	}
	data, err := cbor.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func decodeCursor(text string, asked ListKey) (PageCursor, error) {
	q := Query{Values: url.Values{Cursor: {text}}}
	c := q.Cursor(asked)
	return c, q.Err()
}

// FuzzCursor: a cursor is read back as it was written, by its own question
// only, and nothing else is a cursor.
func FuzzCursor(f *testing.F) {
	asked := ListKey("alive").With("default", "web")
	f.Add(PageCursor{After: "web-1", Revision: 7}.Encode(asked), "web-1", uint64(7))
	f.Add("", "", uint64(0))
	f.Add("", "Büro 2/14", uint64(0))
	f.Add("AAAA", "a", uint64(1))
	f.Add(PageCursor{After: "web-1", Revision: 7}.Encode(asked)+"\r\n", "", uint64(0))
	f.Fuzz(func(t *testing.T, text, after string, revision uint64) {
		if c, err := decodeCursor(text, asked); text != "" && err == nil && c.Encode(asked) != text {
			t.Fatalf("%q is read as %+v, whose text is %q", text, c, c.Encode(asked))
		}
		c := PageCursor{After: after, Revision: revision}
		written := c.Encode(asked)
		read, err := decodeCursor(written, asked)
		if fits := len(after) <= maxCursorName && utf8.ValidString(after) && revision <= wire.Unknown; fits != (err == nil) || fits && read != c {
			t.Fatalf("%+v is read back as %+v, %v", c, read, err)
		}
		if _, err := decodeCursor(written, asked.With("more")); err == nil {
			t.Fatalf("%+v continues another question", c)
		}
	})
}
