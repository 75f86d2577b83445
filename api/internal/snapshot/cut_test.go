package snapshot

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func FuzzCutKeepsEveryLeaseInOrder(f *testing.F) {
	f.Add(`plain`, uint8(20), uint16(900), true)
	f.Add(`"},{"id":"x\"],"more":`, uint8(7), uint16(0), false)
	f.Add(`[[{\\`, uint8(0), uint16(100), false)
	f.Fuzz(func(t *testing.T, text string, n uint8, size uint16, more bool) {
		whole := wire.Snapshot{Revision: 7, Type: wire.EventSnapshot, Leases: []wire.Lease{}, More: more}
		for i := range n {
			whole.Leases = append(whole.Leases, wire.Lease{ID: fmt.Sprint(i), Tags: []string{text, text}, Meta: map[string]string{"leases": text}})
		}
		raw, err := encode(whole, false)
		if err != nil {
			t.Fatal(err)
		}
		want, p := decodeSnapshot(t, raw), &Part{sharedPart: &sharedPart{Raw: raw}}

		got := []wire.Lease{}
		for from, done := 0, false; !done; done = from == 0 {
			raw, from = p.Cut(from, int(size))
			piece := decodeSnapshot(t, raw)
			if piece.Revision != 7 || piece.More != (more || from > 0) || len(raw) > int(size) && len(piece.Leases) > 1 {
				t.Fatalf("a piece of at most %d bytes is %s", size, raw)
			}
			got = append(got, piece.Leases...)
		}
		if !reflect.DeepEqual(got, want.Leases) {
			t.Errorf("the pieces have %v, want %v", got, want.Leases)
		}
	})
}

func decodeSnapshot(t *testing.T, raw []byte) (s wire.Snapshot) {
	t.Helper()
	if err := json.Unmarshal(raw, &s); err != nil {
		t.Fatalf("%s: %v", raw, err)
	}
	return s
}

func TestCutLeavesOwnersAndCBORWhole(t *testing.T) {
	const lookalike = `"leases":[1,2,3]`
	owners, _ := encode(wire.OwnersEvent{Owners: []wire.Presence{{Owner: lookalike}, {Owner: "bob"}}}, false)
	cbor, _ := encode(wire.Snapshot{Leases: []wire.Lease{{ID: lookalike}, {ID: "b"}}}, true)

	for _, whole := range [][]byte{owners, cbor} {
		p := &Part{sharedPart: &sharedPart{Raw: whole}}
		if raw, next := p.Cut(0, 1); next != 0 || len(raw) != len(whole) {
			t.Errorf("%q was cut to %q", whole, raw)
		}
	}
}
