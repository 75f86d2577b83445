package ledger

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/tables"
)

// drawRecord returns a random write or deletion among few keys.
func drawRecord(random *rand.Rand) record {
	id := 1 + random.Uint64N(30)
	in := &incident.Incident{
		ID:       id,
		Subject:  wire.Subject{Kind: wire.SubjectService, Name: "web"},
		Healthy:  random.IntN(2),
		Hidden:   random.IntN(5) == 0,
		Silenced: random.IntN(3) == 0,
	}

	var r record
	switch random.IntN(7) {
	case 0, 1:
		r = newRecord(tables.OpenIncidents, "", idName(id), in)
	case 2, 3:
		in.Outcome, in.Ended = wire.OutcomeRecovered, incident.Step(1+random.IntN(10))
		in.NS, in.EndedAt = idName(id%3), wire.Time(1+random.IntN(1000))
		r = newRecord(tables.History, "", idName(id), in)
	case 4:
		r = newRecord(tables.Dismissals, "", idName(id%2), dismissal{})
	case 5:
		r = newRecord(tables.Expectations, idName(id%3), idName(id), wire.Expectation{GraceMS: random.Int64N(1000)})
	default:
		r = newRecord(tables.Cursor, "", "cursor", Cursor{Revision: id})
	}

	switch random.IntN(8) {
	case 0, 1, 2:
		r.Value = ""
	case 3:
		r.Value = "no JSON"
	}
	return r
}

func write(store *replicatest.Store, records ...record) {
	for _, r := range records {
		store.Apply(&registry.WriteIncidents{Records: []record{r}})
	}
}

func TestReaderAgreesWithAFreshOne(t *testing.T) {
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 0))
		store := replicatest.New()
		reader := NewReader(store.View)

		for step := range 200 {
			switch random.IntN(100) {
			case 0: // more changes of one table than the replica remembers
				write(store, slices.Repeat([]record{drawRecord(random)}, 5000)...)
			case 1:
				store.Replica = replicatest.New().Replica
			}
			for range random.IntN(6) {
				write(store, drawRecord(random))
			}

			got, want := *reader.Read(), *NewReader(store.View).Read()
			want.arrange()
			if !sameValues(got.Open, want.Open) || !sameValues(got.Ended, want.Ended) || !sameValues(got.Records, want.Records) ||
				!sameValues(got.Expectations, want.Expectations) || got.Cursor != want.Cursor || got.Replicated != want.Replicated {
				t.Fatalf("seed %d, step %d: got %+v, want %+v", seed, step, got, want)
			}
			if len(want.history) > 0 && !reflect.DeepEqual(got.historySize, want.historySize) {
				t.Fatalf("seed %d, step %d: got a history of %+v, want %+v", seed, step, got.historySize, want.historySize)
			}
		}
	}
}

func sameValues[T any](a, b []T) bool {
	return slices.EqualFunc(a, b, func(a, b T) bool { return reflect.DeepEqual(a, b) })
}

func TestUnchangedRecordsKeepTheirPointersAndSlices(t *testing.T) {
	open := func(id uint64) record {
		return newRecord(tables.OpenIncidents, "", idName(id), incident.Incident{ID: id})
	}
	ended := func(id uint64) record {
		return newRecord(tables.History, "", idName(id), incident.Incident{ID: id, Ended: 1, Outcome: wire.OutcomeRecovered})
	}
	store := replicatest.New()
	reader := NewReader(store.View)
	write(store, open(1), ended(2), newRecord(tables.Expectations, "a", "service/web", wire.Expectation{}))
	first := reader.Read()

	write(store, open(1), ended(2))
	if got := reader.Read(); got != first {
		t.Error("after equal values were written: got a new snapshot, want the same")
	}

	write(store, open(3))
	second := reader.Read()
	if second.Open[1] != first.Open[0] || &second.Ended[0] != &first.Ended[0] || &second.Expectations[0] != &first.Expectations[0] {
		t.Error("after an incident has opened: got new copies of other records, want the same")
	}

	for range 5000 { // more than the replica remembers
		write(store, ended(4))
	}
	third := reader.Read()
	if third.Ended[1] != first.Ended[0] || &third.Open[0] != &second.Open[0] {
		t.Error("after the history was read again: got new copies of other records, want the same")
	}
	if len(first.Open) != 1 || len(first.Ended) != 1 || first.Ended[0].ID != 2 {
		t.Errorf("got the first snapshot changed to %+v, want it as it was", first)
	}
}

// BenchmarkReadAfterAnEnd replaces one incident of a full history.
func BenchmarkReadAfterAnEnd(b *testing.B) {
	store := replicatest.New()
	reader := NewReader(store.View)
	var step incident.Step
	end := func() {
		step++
		id := uint64(step) % MaxHistory
		write(store, newRecord(tables.History, "", idName(id), incident.Incident{ID: id, Ended: step}))
	}
	for range MaxHistory {
		end()
	}
	reader.Read()

	for b.Loop() {
		end()
		reader.Read()
	}
}
