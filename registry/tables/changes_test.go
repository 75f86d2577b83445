package tables

import (
	"slices"
	"strconv"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
)

func jobKey(number int) Key { return Key{Table: Jobs, NS: "a", Name: strconv.Itoa(number)} }

func TestChangesListsWritesAndDeletionsOfOneTable(t *testing.T) {
	s := New(new(core.State))
	s.Put(Record{Key: jobKey(0), Value: "old"})
	_, start, complete := s.Changes(Jobs, Position{})
	if complete {
		t.Error("got complete changes after the zero position, want none")
	}

	s.Put(Record{Key: jobKey(1), Value: "new"})
	s.Put(Record{Key: Key{Table: Drains, NS: "a", Name: "web"}, Value: "other"})
	s.Put(Record{Key: jobKey(0)})

	keys, next, complete := s.Changes(Jobs, start)
	if want := []Key{jobKey(1), jobKey(0)}; !complete || !slices.Equal(keys, want) {
		t.Errorf("got %v and complete %t, want %v", keys, complete, want)
	}
	if keys, _, complete := s.Changes(Jobs, next); !complete || len(keys) > 0 {
		t.Errorf("got %v and complete %t, want no further change", keys, complete)
	}
	if _, _, complete := s.Changes(Drains, next); complete {
		t.Error("got complete changes after the position of another table, want none")
	}
}

func TestChangesAreCompleteOrSayThatTheyAreNot(t *testing.T) {
	const writes = 5*keptChanges + 1
	s := New(new(core.State))
	var positions []Position
	var written []Key
	for i := range writes {
		_, position, _ := s.Changes(Jobs, Position{})
		positions, written = append(positions, position), append(written, jobKey(i))
		s.Put(Record{Key: jobKey(i), Value: "v"})
	}

	for i, position := range positions {
		keys, _, complete := s.Changes(Jobs, position)
		if complete && !slices.Equal(keys, written[i:]) {
			t.Fatalf("after write %d: got %d keys, want the last %d", i, len(keys), writes-i)
		}
		if behind := writes - i; complete && behind > 2*keptChanges || !complete && behind <= keptChanges {
			t.Fatalf("%d changes behind: got complete %t, want %t", behind, complete, !complete)
		}
	}
}

func TestReturnedChangesOutlastLaterWrites(t *testing.T) {
	s := New(new(core.State))
	_, start, _ := s.Changes(Jobs, Position{})
	s.Put(Record{Key: jobKey(0), Value: "v"})
	keys, _, _ := s.Changes(Jobs, start)

	for i := range 5 * keptChanges {
		s.Put(Record{Key: jobKey(i + 1), Value: "v"})
	}
	if want := []Key{jobKey(0)}; !slices.Equal(keys, want) {
		t.Errorf("got %v, want %v", keys, want)
	}
}

func TestListInHasOnlyItsNamespace(t *testing.T) {
	s := New(new(core.State))
	own, other := Record{Key: jobKey(0), Value: "v"}, Key{Table: Jobs, NS: "b", Name: "0"}
	s.Put(own)
	s.Put(Record{Key: other, Value: "w"})
	if got := s.ListIn(Jobs, "a"); !slices.Equal(got, []Record{own}) {
		t.Errorf("got %v, want only %v", got, own)
	}

	s.Put(Record{Key: other})
	if got := s.HasRecordsIn(Jobs, "b"); got {
		t.Errorf("after its last record was deleted: got %t, want false", got)
	}
}
