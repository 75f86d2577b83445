package quickjson

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
)

type embedded struct {
	Owner string `json:"owner"`
}

type sample struct {
	embedded
	ID      string            `json:"id"`
	Small   int8              `json:"small,omitempty"`
	Count   int64             `json:"count"`
	Epoch   uint64            `json:"epoch"`
	Mean    float64           `json:"mean"`
	Late    bool              `json:"late"`
	Tags    []string          `json:"tags"`
	Meta    map[string]string `json:"meta"`
	Profile map[string]any    `json:"profile"`
	Body    json.RawMessage   `json:"body"`
	Binary  []byte            `json:"binary"`
	Address netip.Addr        `json:"address"` // has UnmarshalText
	At      *time.Time        `json:"at"`      // has UnmarshalJSON
	Parent  *sample           `json:"parent"`
	Items   []sample          `json:"items"`
	Quoted  struct {
		N int `json:"n,string"`
	} `json:"quoted"`
	Shadowed struct {
		embedded
		Name string `json:"owner"`
	} `json:"shadowed"`
	Empty    struct{} `json:"empty"`
	Ignored  string   `json:"-"`
	Untagged string
}

// usual are texts that need no second pass.
var usual = []string{
	`{}`, `null`, " {\n\t\"id\": \"a\" , \"tags\": [ ] }\r\n",
	`{"owner":"ann","id":"ü名","small":-3,"count":12,"epoch":18446744073709551615,"mean":1.5e3,"late":true}`,
	`{"tags":["a","b\n\u00e9\ud83d","c"],"meta":{"k":"v","k":"w","\"":""},"profile":{"a":[1,null]}}`,
	`{"body":{"a": [1,-2.5,"x",true]},"binary":"AQI=","address":"10.0.0.1","at":"2026-01-02T03:04:05Z"}`,
	`{"items":[{"id":"a","parent":{"id":"b"}},null,{"late":false}],"id":"out of order","new":{"x":[0]}}`,
	`{"id":null,"count":null,"late":null,"tags":null,"meta":null,"body":null,"address":null,"parent":null}`,
	`{"quoted":{"n":"7"},"shadowed":{"owner":"x"},"empty":{"a":1},"Ignored":"x","-":"x","Untagged":"x"}`,
	"{\"id\":\"\xff\"}",
}

var unusual = []string{
	``, `{`, `[]`, `{}x`, "{}\x00", `{"id":"a",}`, `{"id":"a" "late":true}`, `{"id" :"a"}`, `{"ID":"a"}`, `{"\u0069d":"a"}`,
	`{"id":1,"late":true}`, `{"id":"a`, `{"id":"a\`, "{\"id\":\"\n\"}", `{"id":"\x"}`, `{"late":tru}`, `{"meta":{"k":null}}`,
	`{"small":128}`, `{"count":01}`, `{"count":1.5}`, `{"count":1e2}`, `{"count":9223372036854775808}`, `{"epoch":-1}`,
	`{"new":01}`, `{"new":-}`, `{"new":1.}`, `{"new":[1,]}`, `{"new":{1:2}}`, `{"new":}`, `{"address":"x"}`, `{"address":1}`,
	`{"parent":{"id":"a"},"parent":{"late":true}}`, `{"items":[{"id":"a"}],"items":[{}]}`,
	`{"body":` + strings.Repeat("[", 200) + strings.Repeat("]", 200) + `}`,
}

func FuzzUnmarshalIsThatOfEncodingJSON(f *testing.F) {
	for _, text := range append(usual, unusual...) {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		var got, want sample
		gotErr, wantErr := Unmarshal(text, &got), json.Unmarshal(text, &want)

		if fmt.Sprint(gotErr) != fmt.Sprint(wantErr) {
			t.Errorf("%q: got the error %v, want %v", text, gotErr, wantErr)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, want %+v", text, got, want)
		}
	})
}

func TestUsualTextsTakeOnePass(t *testing.T) {
	for _, text := range usual {
		if !decodeQuickly([]byte(text), new(sample)) {
			t.Errorf("%s: got a second pass by encoding/json, want none", text)
		}
	}
}

func TestUnmarshalKeepsWhatTheTextLeavesOut(t *testing.T) {
	got := sample{ID: "kept", Meta: map[string]string{"a": "1"}}
	want := sample{ID: "kept", Meta: map[string]string{"a": "1", "b": "2"}}

	err := Unmarshal([]byte(`{"meta":{"b":"2"}}`), &got)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and the error %v, want %+v", got, err, want)
	}
}

func TestResultSharesNoMemoryWithTheText(t *testing.T) {
	text := []byte(`{"id":"a","body":[1]}`)
	var got sample
	if err := Unmarshal(text, &got); err != nil {
		t.Fatal(err)
	}

	clear(text)
	if got.ID != "a" || string(got.Body) != "[1]" {
		t.Errorf("got the id %q and the body %q, want a and [1]", got.ID, got.Body)
	}
}
