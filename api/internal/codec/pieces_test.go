package codec

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestPiecesAddUpToTheWholeEncoding(t *testing.T) {
	lease := wire.Lease{ID: `"leases":[`, Meta: map[string]string{"k": "<\x01>"}}
	for _, n := range []int{0, 1, itemsPerPiece, itemsPerPiece + 1, 3 * itemsPerPiece, 300} {
		leases := slices.Repeat([]wire.Lease{lease}, n)
		for _, body := range []any{
			wire.Owner{Devices: leases},
			wire.Lock{Holders: leases, Waiters: leases[:n/2]},
			wire.Found{Leases: leases, Owners: make([]wire.Presence, n)},
			wire.Lease{Tags: make([]string, n)},
			wire.Events{Events: make([]wire.Event, n)},
			wire.Message{Body: json.RawMessage(`"a long text"`)},
			leases,
		} {
			for media, encode := range map[Media]func(any) ([]byte, error){JSON: EncodeJSON, CBOR: EncodeCBOR} {
				for _, most := range []int{1, 1 << 20} {
					want, _ := encode(body)
					e, err := Encode(body, media, most)
					got := bytes.Clone(e.Head)
					_ = e.WriteRest(func(piece []byte) error { got = append(got, piece...); return nil })
					if size, _ := e.Size(); err != nil || !bytes.Equal(got, want) || size != len(want) || most > 1 && e.IsLarge() {
						t.Fatalf("%T with %d items, media %d, within %d: %v\n%q\n%q", body, n, media, most, err, got, want)
					}
				}
			}
		}
	}
}

func TestGuardCountsWhatIsOutsideOfStrings(t *testing.T) {
	for body, passes := range map[string]bool{
		`{"a":1,"a":"\xff"}`:                              true,
		`["\"` + strings.Repeat("[,", maxValues) + `"]`:   true,
		`["\\",` + strings.Repeat("0,", maxValues) + `0]`: false,
		strings.Repeat("[", messageDepth+1):               false,
	} {
		called := false
		if err := Guard([]byte(body), func() error { called = true; return nil }); called != passes || passes != (err == nil) {
			t.Errorf("%.20q: %v", body, err)
		}
	}
}

func TestCBORWithTooManyValuesIsNotDecoded(t *testing.T) {
	inner := append(AppendCBORHead(nil, CBORList, 100_000), bytes.Repeat([]byte{CBORMap}, 100_000)...)
	body := append([]byte{CBORList | 10}, bytes.Repeat(inner, 10)...)
	if allocs := testing.AllocsPerRun(1, func() { _, _ = Decode(body, CBOR) }); allocs > 100 {
		t.Errorf("%v allocations", allocs)
	}
}
