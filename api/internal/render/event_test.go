package render

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// Every field is drawn, so this fails if wire.Certificate gets one that appendCertificate lacks.
func TestAppendedCertificatesAreJSON(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := rapid.Make[wire.Certificate]().Draw(t, "certificate")
		var spec lease.Spec
		if c.Tags, c.Meta = nil, nil; rapid.Bool().Draw(t, "details") {
			spec.Tags, spec.Meta = odd, []lease.Pair{{Key: "a", Value: `"`}, {Key: "b"}}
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
		e := &history.Event{
			Revision: 9, Type: history.EventExpired, NS: "ns", ID: "a", Service: "web", Epoch: 4, At: 1_795_000_000_123,
			Before: &lease.Lease{Spec: lease.Spec{Owner: owner}}, OwnerFirst: owner != "", OwnerLast: owner != "",
			EndRecord: &lease.EndRecord{NS: "ns", ID: "a", Cause: lease.CauseExpired},
		}
		want, err := codec.EncodeJSONValue(Event(e))
		if got := EncodeEvent(e); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got  %s\nwant %s (%v)", got, want, err)
		}
	}
}

func memberEvent() *history.Event {
	spec := lease.Spec{
		Service: "lobby", Owner: "ann", Parent: lease.Parent{ID: "d", Epoch: 8}, Meta: []lease.Pair{{Key: "name", Value: `"Ann" <`}},
	}
	return &history.Event{
		Revision: 9, Type: history.EventRegistered, NS: "ns", ID: "d.1", Service: "lobby", Epoch: 9, At: 1_795_000_000_123,
		Lease: &lease.Lease{NS: "ns", ID: "d.1", Epoch: 9, TTL: 30_000, GrantedAt: 1_795_000_000_000, RenewedAt: 1_795_000_000_100, Spec: spec},
	}
}

func TestEncodedChangesAreJSON(t *testing.T) {
	takeover := memberEvent()
	takeover.Before, takeover.EndRecord = &lease.Lease{Spec: lease.Spec{Owner: "bob"}}, &lease.EndRecord{Cause: lease.CauseReplaced}
	takeover.Lease.Spec.Tags, takeover.Lease.Spec.Person.Profile = odd, `{"a":1}`
	for _, e := range []*history.Event{memberEvent(), takeover, {Lease: new(lease.Lease)}, {}} {
		got := EncodeEvent(e)
		if want, err := codec.EncodeJSONValue(Event(e)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got  %s\nwant %s (%v)", got, want, err)
		}
	}
}

func BenchmarkEncodeEvent(b *testing.B) {
	e := memberEvent()
	b.ReportAllocs()
	for b.Loop() {
		EncodeEvent(e)
	}
}
