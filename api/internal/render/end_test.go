package render

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// Every field is drawn, so this fails if wire.Certificate gets one that appendCertificate lacks.
func TestAppendedCertificatesAreJSON(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := rapid.Make[wire.Certificate]().Draw(t, "certificate")
		var spec registry.Spec
		if c.Tags, c.Meta = nil, nil; rapid.Bool().Draw(t, "details") {
			spec.Tags, spec.Meta = odd, []registry.Pair{{Key: "a", Value: `"`}, {Key: "b"}}
			c.Tags, c.Meta = &spec.Tags, new(metaMap(spec.Meta))
		}
		c.At, c.LastRenewedAt = c.At%(1<<45), c.LastRenewedAt%(1<<45)
		want, err := codec.EncodeJSONValue(c)
		if got := appendCertificate(nil, &c, &spec); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got  %s\nwant %s (%v)", got, want, err)
		}
	})
}

func TestEncodedEndsAreJSON(t *testing.T) {
	for _, owner := range []string{"", "ann"} {
		e := &registry.Event{
			Revision: 9, Type: registry.EventExpired, NS: "ns", ID: "a", Service: "web", Epoch: 4, At: 1_795_000_000_123,
			Before: &registry.Lease{Spec: registry.Spec{Owner: owner}}, OwnerFirst: owner != "", OwnerLast: owner != "",
			Certificate: &registry.Certificate{NS: "ns", ID: "a", Cause: registry.CauseExpired},
		}
		want, err := codec.EncodeJSONValue(Event(e))
		if got := EncodeEvent(e); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got  %s\nwant %s (%v)", got, want, err)
		}
	}
}
