package history_test

import (
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/query"
)

// flap lets an id come and go.
func flap(b *testbed.Bench, id string, times int) {
	for range times {
		b.Entry(&Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: b.Grant(id)}}})
	}
}

func TestFlapsOfAnID(t *testing.T) {
	b := testbed.NewBench(t)
	flap(b, "wild", 3)
	flap(b, "calm", 1)
	flap(b, "slow", 1)
	for range 3 {
		b.At.Index++
		b.R.Apply(b.At, &Entry{Advance: testbed.AdvanceMax}, 0)
	}
	flap(b, "slow", 1)
	flap(b, "wild", 2)
	b.Grant("wild")
	b.Grant("calm")
	now, _ := b.R.Now()
	for _, tt := range []struct {
		ns, id string
		now    uint64
		want   bool
	}{
		{"ns", "wild", now, true},
		{"ns", "wild", now - 2000, true},
		{"ns", "wild", now + history.PointsHalfMS, true},
		{"ns", "wild", now + 3*history.PointsHalfMS, false},
		{"ns", "calm", now, false},
		{"ns", "slow", now, false},
		{"ns", "nobody", now, false},
		{"other", "wild", now, false},
	} {
		if got := b.R.History().Flapping(tt.ns, tt.id, tt.now); got != tt.want {
			t.Errorf("%s of %s flaps at %d: %v", tt.id, tt.ns, tt.now, got)
		}
	}
	for _, flapping := range []bool{true, false} {
		page := b.R.Query().List(query.Query{NS: "ns", Flapping: &flapping, Now: now, Limit: 10})
		if len(page.Leases) != 1 || (page.Leases[0].ID == "wild") != flapping {
			t.Errorf("flapping %v lists %+v", flapping, page.Leases)
		}
	}
}

// Penalties are not in the state DB. A load computes them from the events, and they are
// forgotten with these.
func TestFlapsAfterALoad(t *testing.T) {
	b := testbed.NewBench(t)
	flap(b, "wild", 3)
	d := &testbed.Disk{Records: make(map[string][]byte)}
	d.Flush(b.R.State)
	again, err := d.Load()
	if err != nil {
		t.Fatal(err)
	}
	now, _ := again.Now()
	for i := range again.History().CountEvents() {
		if got, want := again.History().PenaltyAt(i), b.R.History().PenaltyAt(i); got != want {
			t.Errorf("penalty after event %d: %+v, was %+v", i, got, want)
		}
	}
	if !again.History().Flapping("ns", "wild", now) {
		t.Error("does not flap after a load")
	}
	limit(b, Retention{History: history.Limits{EventMax: 1}})
	b.Grant("other")
	if b.R.History().Flapping("ns", "wild", now) {
		t.Error("flaps without an event")
	}
}
