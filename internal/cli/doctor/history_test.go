package doctor

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestHistoryNamesWhatTheBudgetShortens(t *testing.T) {
	got := checkHistory([]wire.Reach{
		{Kind: wire.HistoryEvents, AgeMS: 20_000},
		{Kind: wire.HistoryEndRecords, AgeMS: 5000, ByBudget: true},
		{Kind: wire.HistoryTombstones},
	})

	want := "it reaches back: events 20s, end records 5s; the disk or memory of a voter, and no setting, limits the end records"
	if len(got) != 1 || got[0].Found != want {
		t.Errorf("got %+v, want %q", got, want)
	}
}
