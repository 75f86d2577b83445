package loadgen

import (
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/sse"
)

func TestWatcherTellsEventsApart(t *testing.T) {
	var got []uint64
	w := &watcher{conn: new(conn), counts: new(watchCounts), onEvent: func(revision uint64, _ []byte, _ time.Time) { got = append(got, revision) }}
	for _, e := range []sse.Event{
		{Name: "snapshot"}, {Name: "snapshot", ID: "7"}, {Name: "registered", ID: "8"}, {Name: "bookmark", ID: "9"}, {Name: "left", ID: "9"},
	} {
		if err := w.handleEvent(e); err != nil || w.hasRevision != (e.ID != "") {
			t.Fatalf("%+v: has a revision: %v, %v", e, w.hasRevision, err)
		}
	}
	if !slices.Equal(got, []uint64{8}) || w.last != 9 || w.counts.disordered.Load() != 1 {
		t.Errorf("changes %v, at %d, %d out of order", got, w.last, w.counts.disordered.Load())
	}
	if err := w.handleEvent(sse.Event{Name: "error"}); problemOf(err).Code != wire.CodeCompacted {
		t.Errorf("an error event: %v", err)
	}
}
